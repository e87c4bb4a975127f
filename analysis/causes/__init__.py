"""Explain the duration of a round from the stored traces.

`attribution` defines the causes and divides a task's time among them. `split` sums them along the
critical path, and `retiming` estimates how long a round would take without some of them.
`selection` picks the causes that a report may name, and `places` finds the worker or link behind
one. `work` recognizes rounds that are longer because they hold more samples. `plans` reads the
breakdowns that parallel plans store. `limits` has the results for a report's table.

The table, the sentence, the figure and the player all use that one path.

Asynchronous runs, outages and very large or untypical first rounds are not retimed. Their estimate
uses the remaining path and the loads of links and devices. If a worker computes while it
communicates, that path follows the exchange for which the worker later waits. If no cause or pair
explains a gap, a report gives only the two times, because the estimate's error can hide a cause.

A report prefers the cause that the user can act on: slow workers, unequal work or data loading
instead of computing. Computing also becomes "more work per round" if the time grows in step with
the samples, "less overlap" if less of equally long computing is hidden, and "the pipeline bubble"
if idle stages account for nearly all of the gap.

To add a cause, record its time as spans with an operation of their own, and add an entry to
`attribution.CAUSES`, with a color that no other has. The split, the retiming, the figure and the
sentence all read that table.
"""
