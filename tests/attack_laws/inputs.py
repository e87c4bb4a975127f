"""Data and models that a scenario cannot name. Each builder takes a folder for its files."""

import struct

import numpy as np


def digits():
    from sklearn.datasets import load_digits

    bunch = load_digits()
    return (bunch.images / 16).astype('float32'), bunch.target


def arrays(change):
    def build(folder):
        images, labels = digits()
        return change(images).astype('float32'), labels

    return build


def tinted(folder):
    """The class is a color, which crops and flips keep. Digits do not survive a large crop."""
    labels = np.arange(1500) % 10
    colors = 0.2 + 0.2 * np.cos(2 * np.pi * (labels[:, None] / 10 + np.arange(3) / 3))
    noise = 0.3 * np.random.default_rng(0).random((len(labels), 12, 12, 3))
    return (noise + colors[:, None, None]).astype('float32'), labels


def rgb(images):
    return np.repeat(images[..., None], 3, axis=-1)


def as_mnist(normalize):
    """Store the digits as MNIST files, because only named datasets take `normalize`."""

    def build(folder):
        images, labels = digits()
        for split, rows in (('train', slice(360, None)), ('t10k', slice(360))):
            for name, values in (
                ('images-idx3', images[rows] * 255),
                ('labels-idx1', labels[rows]),
            ):
                header = struct.pack(f'>{values.ndim + 1}I', 0x800 + values.ndim, *values.shape)
                (folder / f'{split}-{name}-ubyte').write_bytes(
                    header + values.astype('u1').tobytes()
                )
        return {'mnist': {'root': str(folder), 'normalize': normalize}}

    return build


def dataset(change):
    def build(folder):
        import torch

        images, labels = digits()
        inputs = torch.tensor(change(images), dtype=torch.float32)
        return torch.utils.data.TensorDataset(inputs, torch.tensor(labels))

    return build


def module(inputs=64, batch_norm=False):
    def build(folder):
        import torch
        from torch import nn

        torch.manual_seed(0)
        middle = [nn.BatchNorm1d(32)] if batch_norm else []
        return nn.Sequential(
            nn.Flatten(), nn.Linear(inputs, 32), *middle, nn.ReLU(), nn.Linear(32, 10)
        )

    return build
