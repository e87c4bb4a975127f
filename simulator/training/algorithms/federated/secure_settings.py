"""The options of secure aggregation, and the bytes and seconds that follow from them."""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil, log2
from typing import Annotated, Literal, NamedTuple

from annotated_types import Ge, Gt, Le
from pydantic import ConfigDict, Field

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.signatures.options import AliasedModel
from bosphorus.simulator.training.algorithms.federated.options import CountOrFraction
from bosphorus.simulator.training.basics.options import client_count
from bosphorus.simulator.units import Seconds

DEFAULT_LEVELS = 2**22
FLOWER_MODULUS = 2**32
FLOWER_ENTRY_BITS = 64
KEY_BYTES = 32  # of a public key, and of a secret share
MIN_THRESHOLD = 2  # a sum of one update would reveal it
SHARES_PER_DOUBLING = 3  # default number of shares per doubling of the cohort
DEFAULT_THRESHOLD = 1 / 3  # of the shares whose clients the round waits for

Cost = Annotated[Seconds, Ge(0)]
CONFIG = ConfigDict(extra='forbid', strict=True, frozen=True, allow_inf_nan=False)


class Traffic(NamedTuple):
    """The bytes that one client receives and sends in a stage, without the model and the update."""

    down: float
    up: float


class SecureCosts(AliasedModel):
    """Computation times per round, with k shares and threshold t. The defaults are Flower's."""

    model_config = CONFIG

    client_setup: Annotated[Cost, Field(description="A client's time to create its keys.")] = 2e-3
    client_share: Annotated[Cost, Field(description="A client's time per share.")] = 3.5e-3
    client_coefficient: Annotated[
        Cost, Field(description="A client's time per share and unit of the threshold (k t).")
    ] = 0.24e-3
    client_entry: Annotated[Cost, Field(description="A client's time to quantize one entry.")] = (
        80e-9
    )
    client_mask_entry: Annotated[
        Cost, Field(description="A client's time per entry of each of its k masks.")
    ] = 2.2e-9
    server_share: Annotated[
        Cost, Field(description="The server's time per share of each client in the sum.")
    ] = 2.3e-3
    server_share_pair: Annotated[
        Cost, Field(description="The server's time per pair of shares (k k) of each such client.")
    ] = 0.068e-3
    server_dropout_share: Annotated[
        Cost, Field(description="The server's time per share of a client whose update is missing.")
    ] = 19e-3
    server_mask_entry: Annotated[
        Cost, Field(description="The server's time per entry of each mask that it removes.")
    ] = 4.7e-9

    def sharing_seconds(self, shares: int, threshold: int) -> float:
        """Return a client's time to create, encrypt and decrypt shares."""
        return shares * (self.client_share + threshold * self.client_coefficient)

    def masking_seconds(self, shares: int, entries: float) -> float:
        """Return a client's time to quantize and mask an update."""
        return entries * (self.client_entry + shares * self.client_mask_entry)

    def unmasking_seconds(self, shares: int, entries: float, summed: int, dropped: int) -> float:
        """Return the server's time to unmask a sum of *summed* updates that lacks *dropped*."""
        per_share = summed * (self.server_share + shares * self.server_share_pair)
        per_share += dropped * self.server_dropout_share
        masks = summed + dropped + dropped * shares
        return shares * per_share + masks * entries * self.server_mask_entry


class SecureAggregation(AliasedModel):
    """Settings for secure aggregation."""

    model_config = CONFIG

    shares: Annotated[
        CountOrFraction | None,
        Alias('num_shares'),
        Field(
            description=(
                "Number of shares of a client's keys, which is its neighbors plus one, or a "
                'percentage of the n selected clients. It is odd unless it is n. The default is '
                'about 3 log2(n), at most n.'
            )
        ),
    ] = None
    threshold: Annotated[
        CountOrFraction | None,
        Alias('reconstruction_threshold'),
        Field(
            description=(
                'Number of shares that recover a key, or a percentage of `shares`. A round fails '
                'if fewer clients of any neighborhood remain. The default is a third of `shares`, '
                'divided by `over_selection`, and at least 2.'
            )
        ),
    ] = None
    clipping_range: Annotated[
        float,
        Gt(0),
        Field(description='Clip each entry of a weighted update to plus or minus this value.'),
    ] = 8.0
    levels: Annotated[
        int,
        Ge(2),
        Le(2**32),
        Alias('quantization_range'),
        Field(description='Number of levels to which entries are rounded stochastically.'),
    ] = DEFAULT_LEVELS
    modulus: Annotated[
        Annotated[int, Ge(2), Le(2**52)] | None,
        Alias('modulus_range'),
        Field(
            description=(
                'Modulus of the sum. The default is 2^32 with `encoding: flower`, and otherwise '
                'the smallest power of two that cannot overflow.'
            )
        ),
    ] = None
    encoding: Annotated[
        Literal['protocol', 'flower'],
        Field(
            description=(
                'Message sizes. `protocol` has 32-byte keys and shares, and packed entries. '
                '`flower` has the 64-bit entries, text-encoded keys and weights of Flower 1.42.'
            )
        ),
    ] = 'protocol'
    costs: Annotated[
        SecureCosts,
        Field(description='Computation times. They do not depend on the speed of a device.'),
    ] = SecureCosts()

    def share_count(self, clients: int) -> int:
        """Return the number of shares if *clients* clients are selected.

        Examples
        --------
        >>> [SecureAggregation().share_count(clients) for clients in (10, 20, 100, 1000)]
        [10, 13, 21, 31]
        """
        default = ceil(SHARES_PER_DOUBLING * log2(clients))
        shares = default if self.shares is None else client_count(self.shares, clients)
        return min(clients, shares | 1)  # a client has as many neighbors on each side

    def threshold_count(self, shares: int, over_selection: float) -> int:
        """Return the number of shares that recover a key."""
        threshold = self.threshold or DEFAULT_THRESHOLD / over_selection
        return max(MIN_THRESHOLD, client_count(threshold, shares))

    @property
    def top_level(self) -> int:
        """The integer that encodes `clipping_range`. Flower includes both ends of its range."""
        return self.levels if self.encoding == 'flower' else self.levels - 1

    def modulus_for(self, clients: int) -> int:
        """Return the modulus if *clients* clients are selected."""
        smallest = 1 << (clients * self.top_level).bit_length()
        return self.modulus or (FLOWER_MODULUS if self.encoding == 'flower' else smallest)

    def entry_bits(self, clients: int) -> int:
        """Return the size in bits of an entry of a masked update."""
        if self.encoding == 'flower':
            return FLOWER_ENTRY_BITS
        return (self.modulus_for(clients) - 1).bit_length()

    def traffic(self, stage: int, shares: float, dropped: float = 0.0) -> Traffic:
        """Return the bytes of stage 1 to 4 for a client with *shares* - 1 neighbors.

        *dropped* is the number of those whose update is missing. The sizes of `flower` are fitted
        to tests/validation/secure_aggregation.csv, and those of `protocol` are from section 7.1 of
        Bonawitz et al.
        """
        neighbors = shares - 1
        if self.encoding == 'flower':
            stages = [
                (310, 667),
                (164 + 468 * shares, 240 + 625 * neighbors),
                (414 + 625 * neighbors, 646),
                (199 + 10.3 * shares, 241 + 64 * shares + 269 * dropped),
            ]
        else:
            pair = 2 * KEY_BYTES
            stages = [
                (0, pair),
                (pair * neighbors, pair * neighbors),
                (pair * neighbors, 0),
                (0, KEY_BYTES * shares),
            ]
        down, up = stages[stage - 1]
        return Traffic(round(down), round(up))

    def overflow(self, clients: int) -> str:
        """Return an error message if the sum of *clients* updates can overflow, or else ''."""
        modulus = self.modulus_for(clients)
        if clients * self.top_level < modulus:
            return ''
        levels = (modulus - 1) // clients
        remedy = f'Set `levels` to at most {levels}, or increase' if levels >= 2 else 'Increase'
        return (
            f'The sum of {clients:,} updates with {self.levels:,} levels can overflow the modulus '
            f'{modulus:,}. {remedy} `modulus`.'
        )

    def problems(self, selected: int, cohort: int, over_selection: float) -> Iterator[str]:
        """Yield an error if rounds that wait for *cohort* of *selected* clients cannot succeed."""
        if cohort < MIN_THRESHOLD:
            yield 'The sum of one update reveals it. Set `clients_per_round` to at least 2.'
            return
        for name in ('shares', 'threshold'):
            if isinstance(value := getattr(self, name), int) and value < MIN_THRESHOLD:
                yield f'`{name}` must be at least 2, found {value}. Increase it.'
                return
        shares = self.share_count(selected)
        threshold = self.threshold_count(shares, over_selection)
        remaining = shares * cohort // selected
        if isinstance(self.shares, int) and self.shares != shares:
            yield (
                f'`shares` must be the number of selected clients ({selected}) or a smaller odd '
                f'number, found {self.shares}. Use {shares}.'
            )
        elif shares < MIN_THRESHOLD:
            yield (
                f'`shares` must be at least 2, but this percentage of {selected} selected clients '
                f'is {shares}. Increase `shares` to {min(selected, 3)} or more, or remove it.'
            )
        elif threshold > shares:
            yield f'`threshold` must be at most `shares` ({shares}), found {threshold}. Reduce it.'
        elif threshold > remaining:
            lower = '`threshold` or ' if remaining >= MIN_THRESHOLD else ''
            higher = ', or increase `shares`' if shares < selected else ''
            yield (
                f'Every round would fail: `over_selection` leaves {remaining} of the {shares} '
                f'clients of a neighborhood, but `threshold` is {threshold}. Reduce {lower}'
                f'`over_selection`{higher}.'
            )
        elif message := self.overflow(selected):
            yield message
