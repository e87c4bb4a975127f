"""The simulator's classes whose objects a replay on another cluster accepts without reading them.

A class belongs here only if nothing that skippable work reads from it can depend on the cluster.
Otherwise, it returns such attributes from `__bound_values__`. With an object of any other class, a
run trains. The classes are named, because most belong to higher layers.
"""

_LEARNING = 'bosphorus.simulator.learning'
_TRAINING = 'bosphorus.simulator.training'

TRUSTED = frozenset({
    # The data, the model and the optimizer, which the key of the shared training covers.
    f'{_LEARNING}.gradients.pool.GradientPool',
    f'{_LEARNING}.learning.Learning',
    f'{_LEARNING}.torch_backend.optimizers.update.TorchUpdate',
    f'{_LEARNING}.torch_backend.workers.workers.Workers',
    # Services of which skippable work reads only those, and the scenario's settings.
    f'{_TRAINING}.measurement.scores.assigned.AssignedModels',
    f'{_TRAINING}.measurement.scores.attack_success.AttackSuccess',
    f'{_TRAINING}.measurement.scores.client_results.ClientResults',
    f'{_TRAINING}.runtime.aggregation.rule_inputs.RuleInputs',
    f'{_TRAINING}.runtime.compute.inspection.Inspection',
    f'{_TRAINING}.runtime.compute.modules.NodeModules',
    f'{_TRAINING}.runtime.costs.recounts.Recounts',
    # Holders of the results of earlier steps, whose order and inputs are in the checksum.
    f'{_LEARNING}.torch_backend.preparation.flops.meter.Meter',
    f'{_LEARNING}.torch_backend.optimizers.missing_gradients.OptionalGradients',
    f'{_TRAINING}.basics.journal.state.State',
    f'{_TRAINING}.measurement.progress.evaluations.Snapshot',
    f'{_TRAINING}.measurement.scores.trainable.TrainableMetrics',
    f'{_TRAINING}.runtime.aggregation.aggregation.Aggregation',
})  # fmt: skip
