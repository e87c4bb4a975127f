"""TCP's congestion window: the time that a connection needs for its data when it is alone.

The argument ``c`` is a ``state.CONNECTION``. Windows and amounts of data are in segments per
stream. A *flight* is the data that is sent in one round trip.
"""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.cluster.kernel.constants import (
    BY_LINK,
    BY_LOSS,
    BY_SLOW_START,
    BY_WINDOW,
    INFINITY,
    inner,
)

SEGMENT = 1448.0  # payload bytes in a packet of 1500 bytes
INITIAL_WINDOW = 10.0  # RFC 6928
CUBIC_DECREASE = 0.7  # factor on the window at each loss (RFC 9438)
MIN_TIMEOUT = 0.2  # seconds that Linux adds to the round trip for its retransmission timeout
CUBIC_PACING = 2.0  # windows per round trip
BBR_PACING = 1.25


@inner
def segments_in(c, size):
    """Return the number of segments that each stream carries of *size* bytes."""
    return size / SEGMENT / c.streams


@inner
def usable_window(window, loss):
    """Return the part of a socket buffer of *window* segments that carries new data.

    A lost segment holds the buffer for one more round trip, or for two if it is lost again.
    """
    return window / (3.0 - np.exp(-loss * window) - np.exp(-loss * loss * window))


@inner
def steady_window(rtt, loss):
    """Return CUBIC's mean window under random loss, which is at least Reno's (RFC 9438)."""
    return max(1.054 * (rtt / loss) ** 0.75, np.sqrt(1.5 / loss))


@inner
def loss_ceiling(c):
    """Return the window that packet loss allows after the segments sent so far.

    A message waits for its unluckiest stream, so the first loss on any stream ends slow start.
    From there, the window falls with each expected loss until it reaches its steady value.
    """
    if c.steady == INFINITY or c.sent < c.first_loss:
        return INFINITY
    return max(c.steady, c.peak * CUBIC_DECREASE ** ((c.sent - c.first_loss) * c.loss))


@inner
def restart_after_idle(c, idle):
    """Halve the window for each retransmission timeout in *idle* seconds of silence (RFC 2861)."""
    if c.restarts and idle > 0.0:
        halvings = np.floor(idle / (c.rtt + MIN_TIMEOUT))
        c.cwnd = max(INITIAL_WINDOW, c.cwnd * 0.5**halvings)


@inner
def pipe_of(c, bandwidth):
    """Return the segments per stream and round trip that a payload rate of *bandwidth* delivers."""
    return segments_in(c, bandwidth * (1.0 - c.loss) * c.rtt)


@inner
def last_flight_speed(c, count, window, limit, is_first):
    """Return the segments per round trip at which a last flight of *count* segments is sent.

    Only acknowledgments pace CUBIC, so a flight that *is_first*, and waits for none, leaves at
    once. BBR has a timer, which paces all of such a flight but an initial window.
    """
    burst = 0.0
    if is_first:
        burst = INITIAL_WINDOW if c.pacing == BBR_PACING else INFINITY
    if window <= INITIAL_WINDOW or count <= burst:
        return INFINITY
    pacing = CUBIC_PACING if window == limit else c.pacing
    return pacing * window / (1.0 - burst / count)


@inner
def send_flights(c, left, pipe, is_streaming, passed, former_pipe):
    """Advance the connection by *left* segments over a route that carries *pipe* per round trip.

    Sets `limit` to the cause of most of the time. A connection *is_streaming* if *left* starts with
    a full flight of earlier messages. The times leave out what *passed* round trips have already
    sent over *former_pipe*.

    Returns
    -------
    tuple of float
        Seconds until the last flight starts, and until it has been sent.
    """
    rounds = windows = by_window = by_loss = by_slow_start = 0.0
    while True:
        ceiling = loss_ceiling(c)
        limit = min(c.buffer, ceiling)
        window = min(c.cwnd, limit)
        is_last = left <= window * (1.0 + 1e-6)
        count = speed = window
        if is_last:  # it does not wait for its acknowledgments
            count = left
            speed = last_flight_speed(c, count, window, limit, windows == 0.0)
            if 0.0 < windows < 1.0 and not is_streaming:
                # The data beyond the first window waits for the first acknowledgment.
                speed = min(speed, count / (1.0 - windows))
        elif window == limit:  # skip ahead, by half a loss while the window still falls
            is_falling = ceiling > c.steady
            count = min(left - window, max(window, 0.5 / c.loss) if is_falling else INFINITY)
        duration = count / min(speed, pipe)
        if passed > 0.0:
            former = count / min(speed, former_pipe)
            duration *= max(1.0 - passed / former, 0.0)
            passed -= former
        if speed < pipe:
            if window < limit:
                by_slow_start += duration
            elif limit < c.window / 1.5:
                by_loss += duration
            else:
                by_window += duration
        c.sent += count
        if is_last:
            break
        rounds += duration
        windows += count / window
        left = window if window == limit and count == left - window else left - count
        c.cwnd = min(2.0 * window, limit)
    c.flight, c.flight_window = left, window
    c.cwnd = min(max(window, 2.0 * left), limit)
    c.limit = main_limit(rounds + duration, by_window, by_loss, by_slow_start)
    return rounds * c.rtt, (rounds + duration) * c.rtt


@inner
def main_limit(total, by_window, by_loss, by_slow_start):
    """Return the limit that accounts for most of *total*. The link accounts for the rest."""
    by_link = total - by_window - by_loss - by_slow_start
    longest = max(by_link, by_window, by_loss, by_slow_start)
    if longest == by_link:
        return BY_LINK
    if longest == by_window:
        return BY_WINDOW
    return BY_LOSS if longest == by_loss else BY_SLOW_START


@inner
def window_opens_at(c, count):
    """Return when enough of the last flight is acknowledged for *count* more segments to fit."""
    excess = c.flight - max(c.cwnd - count, 0.0)
    if excess <= 0.0 or c.flight_start == -INFINITY:
        return -INFINITY
    return c.flight_start + c.rtt + (c.horizon - c.flight_start) * excess / c.flight


@inner
def extend(c, now, size, bandwidth):
    """Append *size* bytes to the connection's data, and return the seconds until they are sent.

    The data joins the last flight if that is not yet acknowledged, so many small messages take as
    long as one large message.
    """
    own, pipe = segments_in(c, size), pipe_of(c, bandwidth)
    busy = max(c.horizon - now, 0.0)
    left, start, wait, is_streaming = own, busy, 0.0, False
    if now < c.flight_start + c.rtt:
        left, start = own + c.flight, c.flight_start - now
        c.sent -= c.flight
        c.cwnd = c.flight_window
        is_streaming = c.flight >= c.flight_window
    else:
        wait = window_opens_at(c, own) - now
        if c.flows == 0:
            restart_after_idle(c, now - max(c.used, c.horizon) - c.rtt / 2)
    if c.flows == 0:
        c.sent_before, c.opening = c.sent, c.cwnd - c.sent
        c.segments, c.is_streaming = left, is_streaming
        c.begun = now + start
    else:
        c.segments += own
    last_start, seconds = send_flights(c, left, pipe, is_streaming, 0.0, pipe)
    sending = max(start + seconds, busy + own / pipe * c.rtt)
    seconds = max(sending, wait)
    c.bandwidth, c.lead = bandwidth, sending - max(wait, 0.0)
    c.flight_start = now + start + last_start
    c.horizon = now + seconds
    c.repair = repair_time(c, pipe)
    return seconds + c.repair


@inner
def repair_time(c, pipe):
    """Return the expected further seconds that a loss in the last flight costs."""
    exposed = min(c.flight, pipe + INITIAL_WINDOW) * c.streams
    return c.rtt * (1.0 - np.exp(-c.loss * exposed))


@inner
def resend_plan(c, plan, pipe, passed, former_pipe):
    """Take the connection back to the start of *plan*, and do the work of `send_flights`."""
    c.sent, c.cwnd = plan.sent_before, plan.opening + plan.sent_before
    return send_flights(c, plan.segments, pipe, plan.is_streaming != 0, passed, former_pipe)


@inner
def time_plan(c, plan, pipe):
    """Return the times that `send_flights` gives all of *plan*, and keep the connection's state."""
    state = c.sent, c.cwnd, c.flight, c.flight_window, c.limit
    times = resend_plan(c, plan, pipe, 0.0, pipe)
    c.sent, c.cwnd, c.flight, c.flight_window, c.limit = state
    return times


@inner
def retime(c, plan, now, seconds, bandwidth):
    """Return how long the last *seconds* of *plan* take from *now* on at another *bandwidth*.

    The *plan* is the connection itself or a reservation. Its bytes flow at their mean rate, which
    is far ahead of slow start, so only the remaining time shows which flight is under way. The
    flights stay the same, and so does the window after them.
    """
    former_pipe, pipe = pipe_of(c, plan.bandwidth), pipe_of(c, bandwidth)
    plan.bandwidth = bandwidth
    waiting = seconds - plan.repair - max(plan.lead, 0.0)
    sending = seconds - plan.repair + min(plan.lead, 0.0)
    if sending <= 0.0:  # all flights have left
        c.horizon = now + max(waiting, 0.0)
        return seconds
    last_start, total = time_plan(c, plan, former_pipe)
    if plan.repair > 0.0:
        unsent = min(sending / (total - last_start), 1.0)  # fraction of the last flight
        change = repair_time(c, pipe) - repair_time(c, former_pipe)
        plan.repair = max(plan.repair + unsent * change, 0.0)
    state = c.sent, c.cwnd, c.flight, c.flight_window
    last_start, sending = resend_plan(c, plan, pipe, (total - sending) / c.rtt, former_pipe)
    c.sent, c.cwnd, c.flight, c.flight_window = state
    plan.lead = sending - max(waiting, 0.0)
    c.horizon = now + max(sending, waiting)
    c.flight_start = now + last_start if last_start > 0.0 else min(c.flight_start, now)
    return max(sending, waiting) + plan.repair


@inner
def held_back_bytes(c, plan, time):
    """Return the bytes of *plan* that its windows cannot have let out by *time*, on any link."""
    rounds = (time - plan.begun) / c.rtt
    window, left = min(plan.opening + plan.sent_before, c.buffer), plan.segments
    if 0.0 <= rounds < 1.0:  # the first flight waits for no acknowledgment
        left -= window
    elif rounds >= 1.0:
        while rounds >= 1.0 and window < c.buffer:
            left -= window
            window = min(2.0 * window, c.buffer)
            rounds -= 1.0
        left -= window * (np.floor(rounds) + min(CUBIC_PACING * (rounds % 1.0), 1.0))
    left += 1e-12 * plan.segments  # rounding must not leave a message a fraction of a byte
    return max(left, 0.0) * SEGMENT * c.streams


@inner
def shorten(c, plan, size, deadline):
    """Give the connection the state that it would have if *plan* had been *size* bytes shorter.

    The rest has left by the *deadline*, although a link may have slowed down since.
    """
    plan.segments = max(plan.segments - segments_in(c, size), 0.0)
    pipe = pipe_of(c, plan.bandwidth)
    if deadline > plan.begun:
        pipe = max(pipe, plan.segments * c.rtt / (deadline - plan.begun))
    last_start, seconds = resend_plan(c, plan, pipe, 0.0, pipe)
    c.flight_start = plan.begun + last_start if c.flight > 0.0 else -INFINITY
    c.horizon = plan.begun + seconds


@inner
def withdraw(c, now, size):
    """Take back *size* bytes that were planned but not sent, and the window growth from them."""
    c.sent = max(c.sent - segments_in(c, size), 0.0)
    c.cwnd = max(INITIAL_WINDOW, min(c.cwnd, c.opening + c.sent))
    c.flight_start = -INFINITY
    c.horizon = now
