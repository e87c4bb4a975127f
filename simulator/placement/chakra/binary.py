"""Decode Chakra's binary traces (.et): length-prefixed protobuf messages, optionally gzipped.

The message types are declared here with the field numbers of Chakra's ``et_def.proto``, limited to
the fields that a run needs. Protobuf skips all others.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Any

from bosphorus.simulator.diagnostics.errors import PlacementError

_SCALAR_TYPES = (
    'double', 'float', 'int32', 'int64', 'uint32', 'uint64', 'sint32', 'sint64',
    'fixed32', 'fixed64', 'sfixed32', 'sfixed64', 'bool', 'string',
)  # fmt: skip
_MESSAGES = {  # field name: number, type, whether it is repeated
    'Attribute': {
        'name': (1, 'string', False),
        **{f'{kind}_val': (3 + 2 * k, kind, False) for k, kind in enumerate(_SCALAR_TYPES)},
    },
    'Metadata': {'version': (1, 'string', False)},
    'Inputs': {'values': (1, 'bytes', False)},
    'Node': {
        'id': (1, 'uint64', False),
        'name': (2, 'string', False),
        'type': (3, 'int32', False),
        'ctrl_deps': (4, 'uint64', True),
        'data_deps': (5, 'uint64', True),
        'duration_micros': (7, 'uint64', False),
        'inputs': (8, 'Inputs', False),
        'attr': (10, 'Attribute', True),
    },
}
_MAX_VARINT_BYTES = 10


def decode_nodes(path: str, raw: bytes) -> Iterator[tuple[dict[str, Any], dict[str, Any]]]:
    """Decode a binary trace, and yield the fields and attributes of each node.

    Field names are lowercase without underscores.
    """
    classes = _message_classes(path)
    from google.protobuf.message import DecodeError

    for number, (offset, data) in enumerate(_frames(path, raw)):
        try:
            if number == 0 and not data.startswith(b'\x08'):  # metadata, unless it has an id
                classes['Metadata'].FromString(data)
                continue
            node = classes['Node'].FromString(data)
        except DecodeError:
            raise PlacementError(
                f'{path}: This file is not a Chakra trace. The protobuf message at byte '
                f'{offset} cannot be decoded.'
            ) from None
        fields = {
            'id': node.id,
            'name': node.name,
            'type': node.type,
            'ctrldeps': list(node.ctrl_deps),
            'datadeps': list(node.data_deps),
            'durationmicros': node.duration_micros,
            'inputs': {'values': node.inputs.values.decode(errors='replace')},
        }
        yield fields, {attribute.name: _value(attribute) for attribute in node.attr}


def _value(attribute: Any) -> Any:
    return next((value for field, value in attribute.ListFields() if field.name != 'name'), 0)


def _frames(path: str, raw: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the byte offset and the contents of each length-prefixed protobuf message."""
    offset = 0
    while offset < len(raw):
        length = 0
        end = len(raw) + 1
        for index, byte in enumerate(raw[offset : offset + _MAX_VARINT_BYTES]):
            length |= (byte & 0x7F) << (7 * index)
            if byte < 0x80:
                end = offset + index + 1 + length
                break
        if end > len(raw):
            raise PlacementError(
                f'{path}: The protobuf message at byte {offset} is truncated. The file is '
                'incomplete or is not a Chakra trace.'
            )
        yield offset, raw[end - length : end]
        offset = end


def _message_classes(path: str) -> dict[str, Any]:
    try:
        return _build_classes()
    except ImportError:
        raise PlacementError(
            f'{path}: Reading binary Chakra traces requires protobuf. Run `pip install '
            'protobuf`, or convert the trace with `chakra_jsonizer`.'
        ) from None


@cache
def _build_classes() -> dict[str, Any]:
    from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

    types = descriptor_pb2.FieldDescriptorProto
    file = descriptor_pb2.FileDescriptorProto(name='chakra.proto', syntax='proto3')
    for name, fields in _MESSAGES.items():
        message = file.message_type.add(name=name)
        for field_name, (number, kind, repeated) in fields.items():
            label = types.LABEL_REPEATED if repeated else types.LABEL_OPTIONAL
            field = message.field.add(name=field_name, number=number, label=label)
            if kind in _MESSAGES:
                field.type = types.TYPE_MESSAGE
                field.type_name = f'.{kind}'
            else:
                field.type = getattr(types, f'TYPE_{kind.upper()}')
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return {
        name: message_factory.GetMessageClass(pool.FindMessageTypeByName(name))
        for name in _MESSAGES
    }
