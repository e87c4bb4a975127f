"""What is known before a gossip run: option errors, traffic and robustness guarantees."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

from bosphorus.simulator.compression import CompressionError, Compressor, compose_stages
from bosphorus.simulator.compression.compressor import contraction
from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.diagnostics.notices import plural, warn
from bosphorus.simulator.registry import TrainingProperties
from bosphorus.simulator.robust.aggregation import describe_guarantees, tolerance
from bosphorus.simulator.robust.aggregation.application import largest_f, weakest_rule
from bosphorus.simulator.robust.aggregation.on_models import warn_of_rule_on_models
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.adversary import Role
from bosphorus.simulator.training.basics.footprint.memory import Holding
from bosphorus.simulator.training.basics.option_checks import rule_errors
from bosphorus.simulator.training.basics.options import NEEDS, is_set
from bosphorus.simulator.training.basics.overlays.capping import (
    cap_f,
    highest_f,
    honest_degrees,
    plugin_without_limit,
    suits_any_peer,
)
from bosphorus.simulator.training.basics.overlays.mixing import gossip_problems, spare_neighbors
from bosphorus.simulator.training.basics.overlays.neighbors import Neighborhood, first_round
from bosphorus.simulator.training.basics.overlays.weight_checks import (
    check_weights,
    warn_of_weights,
    weights_of,
)
from bosphorus.simulator.training.basics.overlays.weights import load_matrix
from bosphorus.simulator.training.basics.run_info import ELEMENT, RunInfo
from bosphorus.simulator.training.basics.usage import calls_by_host
from bosphorus.simulator.training.declaration.attack_roles import attack_roles

USES = ('apply', 'ask', 'collect', 'mix', 'neighbors', 'send', 'train')
VECTORS = ('share', 'offer', 'exchange', 'tracker')  # sent by built-in protocols, besides `model`
MANY_RECEIVERS = 64  # per peer; with more, the messages take most of the CPU time of a round


def check(info: RunInfo, **options: Any) -> Iterator[str]:
    """Yield an error for each conflict between the protocol, overlay and aggregation rule."""
    overlay = options['overlay']
    redraws = options['redraw_every']
    yield from _check_protocol(info, **options)
    for name in ('local_steps', 'local_growth') if options.get('local_epochs') else ():
        if is_set(name, options[name]):
            yield f'`local_epochs` and `{name}` are mutually exclusive. Remove one of them.'
    if overlay is None and redraws:
        yield '`redraw_every` requires an overlay. Set `overlay` or remove `redraw_every`.'
    is_builtin = overlay is not None and not overlay.is_custom  # a plug-in's options are its own
    if is_builtin and overlay.options.get('one_peer') and not redraws:
        yield (
            'The `one_peer` option of the exponential overlay requires `redraw_every`. Set '
            'it, for example `redraw_every: 1`.'
        )
    yield from _check_graph(info, **options)


def _check_graph(info: RunInfo, **options: Any) -> Iterator[str]:
    """Yield an error if the graph does not suit the protocol, its weights or the rule."""
    protocol = options['protocol']
    overlay = options['overlay']
    try:
        load_matrix(weights_of(protocol), info.workers)
    except BosphorusError as error:
        yield str(error)
        return
    try:
        near = first_graph(info, **options)
    except BosphorusError as error:
        yield f'overlay {error}'
        return
    if near.graph.is_directed() and not protocol.properties.directed:
        graph = f'the overlay {overlay.name}' if overlay else 'the graph of `weights`'
        yield (
            f'{protocol.name} requires bidirectional links, but {graph} is directed. Use an '
            'undirected overlay or another protocol.'
        )
    elif overlay is None and not near.connected:
        yield (
            'The workers do not form a connected graph, because servers do not forward '
            'gossip messages. Set `overlay`.'
        )
    elif errors := [*check_weights(info, near, **options)]:
        yield from errors
    elif overlay is not None or info.graph is not None:
        yield from protocol.properties.check_graph(near, **protocol.options)
        sizes = _neighborhood_sizes(info, near, protocol, options['redraw_every'])
        yield from _check_mix(near, protocol, options['aggregation'], sizes)


def first_graph(
    info: RunInfo, *, protocol: Choice, overlay: Choice | None, **_: Any
) -> Neighborhood:
    """Return the neighbor graph of the first round, given the options of `gossip`."""
    return first_round(info, overlay, weights_of(protocol))


def warn_of_options(info: RunInfo, **options: Any) -> None:
    """Warn if the options do not suit the graph, or leave the peers nothing to do."""
    warn_of_capped_receivers(info, **options)
    warn_of_weights(info, **options)
    _warn_of_common_f(info, **options)
    _warn_of_complete_graph(info, **options)
    aggregation = options['aggregation']
    if rule := aggregation.properties.rule(**aggregation.options):
        warn_of_rule_on_models(rule, in_gossip=True)
    is_still = info.optimizer is not None and info.optimizer.options.get('lr') == 0
    if is_still and options['start'] == 'same' and not info.byzantine:
        warn(
            'The learning rate is 0 and all peers start from the same model, so no model changes. '
            'For average consensus, set `start: own`.',
            kind='zero_learning_rate',
        )


def _warn_of_complete_graph(
    info: RunInfo, *, protocol: Choice, overlay: Choice | None, **_: Any
) -> None:
    """Warn if a missing overlay makes each of many peers send to all others."""
    peers, partners = info.workers, protocol.properties.partners
    if overlay is not None or peers <= MANY_RECEIVERS or partners is None:
        return
    if partners(peers, **protocol.options) < peers - 1:
        return
    if min(first_graph(info, protocol=protocol, overlay=None).degrees) == peers - 1:
        warn(
            f'Without an `overlay`, the {peers:,} peers form a complete graph, and send '
            f'{peers * (peers - 1):,} models per round, which are slow to simulate. Set a sparse '
            '`overlay`, such as `expander`, or keep this graph with `overlay: complete`.',
            kind='many_messages',
        )


def _warn_of_common_f(info: RunInfo, *, aggregation: Choice, **options: Any) -> None:
    """Warn if the smallest neighborhood limits a plug-in's `f`, unlike that of a built-in rule."""
    if not info.byzantine or not (rule := plugin_without_limit(aggregation)):
        return
    needed, sizes = _neighbor_counts(info, **options)
    f = highest_f(aggregation)
    if largest_f(rule, min(sizes)) == f < min(needed, largest_f(rule, max(sizes))):
        warn(
            f'{rule.name} has `f: {f}` at all peers, which suits the smallest neighborhood. '
            'Built-in rules default to a higher `f`, and cap it at each peer. For that, declare '
            "the rule's limit, as in `@RuleProperties(tolerance=lambda n, **_: (n - 1) // 2)`.",
            kind='limit_reached',
        )


def warn_of_capped_receivers(
    info: RunInfo, *, protocol: Choice, overlay: Choice | None, **_: Any
) -> None:
    """Warn if most peers have fewer neighbors than the protocol sends to."""
    option = protocol.properties.receivers_option
    receivers = protocol.options.get(option)
    if not isinstance(receivers, int):
        return
    degrees = first_graph(info, protocol=protocol, overlay=overlay).degrees
    capped = sum(degree < receivers for degree in degrees)
    if 2 * capped > len(degrees):
        warn(
            f'`{option}: {receivers}` exceeds the number of neighbors of {capped:,} of '
            f'{len(degrees):,} peers, which send to all their neighbors instead. Reduce '
            f'`{option}`, or use a denser `overlay`.',
            kind='limit_reached',
        )


def _check_protocol(info: RunInfo, *, protocol: Choice, **options: Any) -> Iterator[str]:
    """Yield an error for each unsupported or missing option of the gossip protocol."""
    name, compression = protocol.name, options['compression']
    for option, why in protocol.properties.without.items():
        if is_set(option, options[option]):
            yield f'{name} does not support `{option}`, because it {why}. Remove `{option}`.'
    if protocol.is_custom and (calls := calls_by_host(protocol.properties.uses, ['worker'])):
        worker_calls = set(calls['worker'])
        if protocol.properties.receivers_option:  # it samples them from the overlay
            worker_calls.add('neighbors')
        for option, value in options.items():
            functions = NEEDS.get(option, ())
            if functions and worker_calls.isdisjoint(functions) and is_set(option, value):
                yield (
                    f'`{option}` has no effect on {name}, which never calls '
                    f'`node.{functions[0]}`. Remove `{option}`.'
                )
    step_option = protocol.properties.consensus_step_option
    if protocol.options.get(step_option, 1) is None:
        compressor = _compressor(info, compression, shapes=[(1, 1)])
        if contraction(compressor, info.parameters or 1)[1] is None:
            names = ', '.join(stage.name for stage in compression)
            yield (
                f'{name} cannot derive a default step size, because the compression ({names}) '
                f'has no known contraction factor. Set `{step_option}`.'
            )


def _check_mix(
    near: Neighborhood, protocol: Choice, aggregation: Choice, sizes: set[int]
) -> Iterator[str]:
    """Yield an error if neighborhoods of these *sizes* are too small for the aggregation rule."""
    rule = aggregation.properties.rule(**aggregation.options)
    if rule is not None and (misfits := [*gossip_problems(rule)]):
        yield from misfits
        return
    if protocol.properties.partners is None:  # the number of models per mix is not known
        return
    n = max(sizes)
    if suits_any_peer(aggregation, sizes):
        n = min(sizes)
        aggregation = cap_f(aggregation, n)
        rule = aggregation.properties.rule(**aggregation.options)
    yield from aggregation.properties.check(n, **aggregation.options)
    if rule is None:
        return
    for candidate in (rule, rule.options.get('rule')):
        if isinstance(candidate, Choice) and candidate.properties.randomized:
            yield (
                f'{candidate.name} is randomized, but gossip peers do not share a random '
                'generator. Use a deterministic rule.'
            )
    cause, remedy = _cause_and_remedy(near, protocol, n)
    explanation = (
        "The gossip `aggregation` applies this rule. Here n includes the peer's own model, "
        f'and {cause}.'
    )
    yield from rule_errors(rule, n, remedy, explanation)
    if n < (least := rule.properties.equals_mean_below):
        yield (
            f'{rule.name} requires n >= {least} to differ from the mean, found n={n}. '
            f'{explanation} {remedy}'
        )


def _cause_and_remedy(near: Neighborhood, protocol: Choice, n: int) -> tuple[str, str]:
    """Explain why a peer mixes only *n* models, and how to increase that number."""
    peers = len(near.degrees)
    if n <= protocol.properties.partners(peers, **protocol.options):
        remedy = 'Add workers.' if n == peers else 'Use a denser `overlay`.'
        return f'a peer may receive models from only {plural(n - 1, "neighbor")}', remedy
    cause = f'{protocol.name} may deliver only {plural(n - 1, "model")} to a peer'
    if protocol.properties.too_few:
        return cause, protocol.properties.too_few
    if n == 2:
        cause = f'{protocol.name} merges one model at a time'
    return cause, 'Use another protocol.'


def _neighborhood_sizes(
    info: RunInfo, near: Neighborhood, protocol: Choice, redraw_every: int | None
) -> set[int]:
    """Return the numbers of models that honest peers mix at once, including their own."""
    peers = len(near.degrees)
    partners = protocol.properties.partners
    limit = peers if partners is None else partners(peers, **protocol.options)
    return {1 + int(min(limit, degree)) for degree in honest_degrees(info, near, redraw_every)}


def _compressor(info: RunInfo, compression: Sequence[Choice], **context: Any) -> Compressor:
    """Build the compressor for the models that peers exchange.

    Error feedback is omitted, because peers send differences.
    """
    stages = [stage for stage in compression if not stage.properties.keeps_residual]
    return compose_stages(stages, workers=info.workers, **context)


def predict(
    info: RunInfo, *, protocol: Choice, compression: Sequence[Choice], overlay: Any, **options: Any
) -> dict[str, float]:
    """Predict the traffic and the spectral gap of a gossip run.

    Traffic is predicted only if the number of rounds and the messages per round are fixed. Bytes
    are not predicted for compressed models with changing receivers, which also get the packets that
    they missed. The spectral gap measures how fast disagreement contracts per round without
    gradients, when every peer mixes with all its neighbors.
    """
    if info.rounds is None or info.parameters is None:
        return {}
    near = first_graph(info, protocol=protocol, overlay=overlay)
    model = _packed_bytes(info, compression)
    properties = protocol.properties
    near = replace(near, is_redrawn=bool(options.get('redraw_every')))
    metrics = near.gap(weights_of(protocol), properties.spectral_gap)
    if (
        properties.extra_bytes is None
        or model is None
        or (overlay and not overlay.properties.counted)
    ):
        return metrics
    max_partners = properties.partners(len(near.degrees), **protocol.options)
    messages = info.rounds * sum(min(max_partners, degree) for degree in near.degrees)
    vectors = properties.vectors(**protocol.options)
    changes_receivers = options.get('redraw_every') or max_partners < max(near.degrees)
    sends_whole_models = changes_receivers or options.get('start_compression_iter')
    if vectors is None or (compression and sends_whole_models):
        return metrics | {'messages': float(messages)}
    return metrics | {
        'bytes': messages * (vectors * model + properties.extra_bytes),
        'messages': float(messages),
    }


def memory(info: RunInfo, **options: Any) -> Iterator[Holding]:
    """Yield the parts of a peer's memory that follow from `local_epochs` or a mixing matrix."""
    copies = {'model copy for local steps': 1} if options.get('local_epochs') else {}
    if not options['aggregation'].properties.is_linear:
        copies['received vectors'] = received = max(first_graph(info, **options).in_degrees)
        if options['compression']:
            copies['algorithm state'] = 1 + received
    size = info.profile.element * (info.profile.parameters or info.parameters or 0)
    yield Holding('each worker', (), {part: size * count for part, count in copies.items()})


def _packed_bytes(info: RunInfo, compression: Sequence[Choice]) -> float | None:
    """Return the size in bytes of a model after compression.

    The result is None if the size depends on the model's values or layer shapes.
    """
    length = info.parameters or 0
    if not compression:
        return length * ELEMENT * info.scale.bytes
    try:
        compressor = _compressor(info, compression)
    except CompressionError:
        return None
    size, kept = compressor.size(length), compressor.kept(length, 0)
    return None if size is None else info.scale.packet(compressor, length, size, kept)


def promises(
    info: RunInfo, *, protocol: Choice, aggregation: Choice, overlay: Choice | None, **options: Any
) -> dict[str, Any]:
    """Return the robustness guarantees that the aggregation rule provides to honest peers.

    The result is empty if the rule has no `f`. `n` is the number of models that a peer aggregates,
    including its own, and the stored key `liars` counts the Byzantine models among them. Both refer
    to the honest peer with the smallest margin in the first round. If receivers are random or the
    overlay is resampled, all Byzantine peers may reach the same peer.
    """
    rule, f = aggregation.properties.rule(**aggregation.options), aggregation.options.get('f')
    near = first_graph(info, protocol=protocol, overlay=overlay)
    byzantine = set(info.byzantine_at)
    if protocol.properties.partners is None or (rule is None and f is None):
        return {}
    sizes = _neighborhood_sizes(info, near, protocol, options['redraw_every'])
    n = min(sizes)
    counts = [(n, min(info.byzantine, n - 1))]
    if protocol.properties.mixes_all_neighbors and options['redraw_every'] is None:
        honest = (near.sources(peer) for peer in range(info.workers) if peer not in byzantine)
        counts = [
            (1 + len(peers), len(byzantine.intersection(peers))) for peers in honest
        ] or counts

    def rule_among(n: int) -> Choice:
        return cap_f(aggregation, n) if suits_any_peer(aggregation, sizes) else aggregation

    def margins(count: tuple[int, int]) -> tuple[int, int]:
        n, byzantine = count
        tolerated = (tolerance(rule, n) if rule else None) or 0
        assumed = highest_f(rule_among(n)) if weakest_rule(aggregation) else tolerated
        return assumed - byzantine, tolerated - byzantine

    n, present = min(counts, key=margins)
    capped = rule_among(n)
    rule, f = capped.properties.rule(**capped.options), capped.options.get('f')
    guarantees = {'n': n, 'f': f} if rule is None else describe_guarantees(rule, n, present)
    return guarantees | {'rule': aggregation.plain(), 'liars': present}


def default_f(
    info: RunInfo, *, aggregation: Choice | None, **options: Any
) -> tuple[int, str] | None:
    """Return the maximum number of Byzantine neighbors of any honest peer."""
    if not info.byzantine or aggregation is None:
        return None
    f, sizes = _neighbor_counts(info, **options)
    rule = aggregation.properties.rule(**aggregation.options)
    n = min(sizes) if plugin_without_limit(aggregation) else max(sizes)
    limit = f if rule is None else largest_f(rule, n)
    if f <= limit:
        return f, 'the largest number of Byzantine neighbors of an honest peer'
    which = 'smallest' if n == min(sizes) else 'largest'
    return limit, f'the maximum that the rule allows in the {which} neighborhood'


def rule_senders(info: RunInfo, **options: Any) -> Iterator[tuple[str, int, int]]:
    """Yield the size of the smallest neighborhood, and the most Byzantine neighbors of a peer."""
    if info.byzantine:
        byzantine, sizes = _neighbor_counts(info, **options)
        yield 'aggregation', min(sizes), byzantine


def _neighbor_counts(info: RunInfo, *, protocol: Choice, **options: Any) -> tuple[int, set[int]]:
    """Return the most Byzantine models that an honest peer gets, and the neighborhoods' sizes."""
    neighborhood = first_graph(info, protocol=protocol, **options)
    attackers = set(info.byzantine_at)
    honest = [peer for peer in range(info.workers) if peer not in attackers]
    sources = [neighborhood.sources(peer) for peer in honest]
    if options['redraw_every']:  # any peers may become neighbors
        counts = [min(info.byzantine, len(neighbors)) for neighbors in sources]
    else:
        counts = [len(attackers.intersection(neighbors)) for neighbors in sources]
    f = max(counts, default=0)
    if (partners := protocol.properties.partners) is not None:
        f = int(min(f, partners(info.workers, **protocol.options)))
    return f, _neighborhood_sizes(info, neighborhood, protocol, options['redraw_every'])


def roles(*, protocol: Choice, **options: Any) -> dict[str, Role]:
    """Return the attack surface of Byzantine peers under the given gossip protocol.

    Only protocols that call `collect` have a deadline.
    """
    uses = protocol.properties.uses
    calls = {call for call in USES if call != 'collect' or uses is None or call in uses}
    declared = TrainingProperties(vector_names={} if protocol.is_custom else {'worker': VECTORS})
    return attack_roles({'worker': calls}, declared, {'protocol': protocol, **options})


def waits_for_all(info: RunInfo, *, protocol: Choice, **options: Any) -> bool:
    """Return whether each peer waits for the models of all its neighbors in every round."""
    waits = tolerates_withheld(info, protocol=protocol, **options) == 0
    return waits and protocol.properties.mixes_all_neighbors and not protocol.is_custom


def tolerates_withheld(
    _: RunInfo, *, protocol: Choice, aggregation: Choice, timeout: float | None = None, **__: Any
) -> int | None:
    """Return the number of silent peers that do not stall the run, or None for any number."""
    waits = not {'collect', 'ask'}.isdisjoint(protocol.properties.uses or ())
    if not waits or timeout or protocol.options.get('timeout'):
        return None
    return spare_neighbors(aggregation) if protocol.properties.mixes_all_neighbors else 0


def if_withheld(*, protocol: Choice | None = None, **_: Any) -> str:
    """Return the remedy for a run that stalls because peers send nothing."""
    if protocol is not None and 'timeout' in protocol.properties.without:
        return 'Use a protocol that supports `timeout`, such as `gradient_tracking`.'
    return 'Set `timeout`.'
