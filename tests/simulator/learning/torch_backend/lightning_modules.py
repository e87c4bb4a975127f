"""Lightning modules that use hooks, callbacks and the `Trainer`."""

from copy import deepcopy
from zlib import crc32

import lightning
import torch
import torchmetrics
from torch import nn
from torch.nn.functional import cross_entropy


class Classifier(lightning.LightningModule):
    factor = 1.0

    def __init__(self, lr=0.05):
        super().__init__()
        self.save_hyperparameters()
        self.layer = nn.Linear(4, 3)
        self.accuracy = torchmetrics.Accuracy('multiclass', num_classes=3)

    def forward(self, inputs):
        return self.layer(inputs)

    def training_step(self, batch, batch_idx):
        loss = self.factor * cross_entropy(self(batch[0]), batch[1])
        self.log_dict({'loss': loss, 'epoch_number': float(self.current_epoch)}, sync_dist=True)
        return loss

    def validation_step(self, batch, batch_idx):
        logits = self(batch[0])
        self.accuracy(logits, batch[1])
        self.log_dict({'val_loss': cross_entropy(logits, batch[1]), 'val/top1': self.accuracy})
        self.log('largest', logits.max(), reduce_fx='max')

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), self.hparams.lr)


class Scheduled(Classifier):
    def training_step(self, batch, batch_idx):
        penalty = self.layer.weight.square().sum() * batch_idx / (1 + self.current_epoch)
        return {'loss': super().training_step(batch, batch_idx) + penalty, 'index': batch_idx}

    def on_train_batch_end(self, outputs, batch, batch_idx):
        self.factor = outputs['index'] + 10 * self.lr_schedulers().get_last_lr()[0]

    def on_after_batch_transfer(self, batch, dataloader_idx):
        return batch[0] - 0.5, batch[1]

    def configure_optimizers(self):
        optimizer, steps = super().configure_optimizers(), self.trainer.estimated_stepping_batches
        scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, steps)
        return [optimizer], [{'scheduler': scheduler, 'interval': 'step'}]


class MovingAverage(lightning.Callback):
    def on_train_batch_end(self, trainer, module, *_):
        module.teacher.weight.lerp_(module.layer.weight.detach(), 1 / (1 + trainer.global_step))


class Averaging(Classifier):
    def setup(self, stage):
        if stage == 'fit':
            self.teacher = deepcopy(self.layer).requires_grad_(False)

    def forward(self, inputs):
        return self.layer(inputs) + self.teacher(inputs)

    def on_validation_epoch_end(self):
        self.log('bias', self.layer.bias.sum())

    def configure_callbacks(self):
        return MovingAverage()

    def configure_gradient_clipping(self, optimizer, gradient_clip_val, gradient_clip_algorithm):
        self.clip_gradients(optimizer, 0.5, 'norm')

    @torch.no_grad()
    def on_train_epoch_end(self):
        self.layer.bias.mul_(0.5)


class WarmingUp(Classifier):
    def training_step(self, batch, batch_idx):
        self.optimizers().param_groups[0]['weight_decay'] = 0.1 * self.current_epoch
        return None if self.global_step % 7 == 6 else super().training_step(batch, batch_idx)

    def optimizer_step(self, epoch, batch_idx, optimizer, optimizer_closure):
        optimizer.param_groups[0]['lr'] = 0.01 * min(10, 1 + self.global_step)
        optimizer.step(closure=optimizer_closure)


class Recording(Classifier):
    """Its loss depends on the order of all hooks so far, and on the counters that they saw."""

    checksum = 0


def recording(name):
    def hook(self, *arguments, **options):
        text = f'{name} {self.current_epoch} {self.global_step}'
        self.checksum = crc32(text.encode(), self.checksum)
        self.factor = self.checksum / 2**32
        return getattr(Classifier, name)(self, *arguments, **options)

    return hook


for name in (
    *('on_fit_start', 'on_train_start', 'on_train_epoch_start', 'on_before_batch_transfer'),
    *('transfer_batch_to_device', 'on_after_batch_transfer', 'on_train_batch_start'),
    *('on_before_zero_grad', 'optimizer_zero_grad', 'on_before_backward', 'backward'),
    *('on_after_backward', 'on_before_optimizer_step', 'configure_gradient_clipping'),
    *('on_train_batch_end', 'on_train_epoch_end'),
):
    setattr(Recording, name, recording(name))


class Augmenting(Classifier):
    def on_after_batch_transfer(self, batch, dataloader_idx):
        return (-batch[0], batch[1]) if self.trainer.training else batch

    def configure_optimizers(self):
        return torch.optim.SGD(self.trainer.model.parameters(), 0.05)


class Normalizing(Classifier):
    def validation_step(self, batch, batch_idx):
        super().validation_step((-9 * batch[0], batch[1]), batch_idx)


class SkippingForward(Classifier):
    def validation_step(self, batch, batch_idx):
        logits = self.layer(-9 * batch[0])
        self.accuracy(logits, batch[1])
        self.log_dict({'val_loss': cross_entropy(logits, batch[1]), 'val/top1': self.accuracy})


class CallingItsLayer(Classifier):
    def forward(self, inputs):
        return self.layer(inputs).softmax(1)

    def validation_step(self, batch, batch_idx):
        logits = self.layer(batch[0])
        self.log('val_loss', cross_entropy(logits, batch[1], label_smoothing=0.1))
        self.log('misses', (logits.argmax(1) != batch[1]).float().mean())


class LoggingAnotherAccuracy(CallingItsLayer):
    def on_validation_epoch_end(self):
        self.log('val_acc', 0.123)


class WithoutValidation(Augmenting):
    validation_step = lightning.LightningModule.validation_step


class NormalizingWithoutValidation(WithoutValidation):
    def training_step(self, batch, batch_idx):
        return super().training_step((batch[0] - 3, batch[1]), batch_idx)


class WithoutForward(SkippingForward):
    forward = lightning.LightningModule.forward

    def training_step(self, batch, batch_idx):
        assert self.training  # as in a detector
        return cross_entropy(self.layer(batch[0]), batch[1])


class LoggingAtTheEnd(Classifier):
    def __init__(self):
        super().__init__()
        self.mean_loss = torchmetrics.MeanMetric()
        self.macro = torchmetrics.Accuracy('multiclass', num_classes=3, average='macro')

    def validation_step(self, batch, batch_idx):
        logits = self(batch[0])
        self.log('loss', 7.0)  # as a step that is shared with training would
        self.mean_loss(2 * cross_entropy(logits, batch[1], reduction='none'))
        self.macro(logits, batch[1])
        self.accuracy(logits, batch[1])

    def on_validation_epoch_end(self):
        self.log_dict({'val_acc': self.macro, 'val/top1': self.accuracy})
        self.log('val_loss', self.mean_loss)


class SteppingByEpoch(Classifier):
    def configure_optimizers(self):
        optimizer = super().configure_optimizers()
        return [optimizer], [torch.optim.lr_scheduler.LambdaLR(optimizer, lambda epoch: 1)]

    def lr_scheduler_step(self, scheduler, metric):
        rate = 0.05 * 0.5**self.current_epoch + 0.001 * self.global_step
        scheduler.optimizer.param_groups[0]['lr'] = rate


class KeepingTheBest(Classifier):
    def __init__(self):
        super().__init__()
        self.lowest = torchmetrics.MinMetric()
        self.losses = []

    def on_validation_epoch_end(self):
        loss = self.trainer.callback_metrics['val_loss']
        self.lowest(loss)
        self.losses.append(float(loss))
        self.log_dict({'in_metric': self.lowest.compute(), 'in_list': min(self.losses)})
