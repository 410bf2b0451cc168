"""Files and pictures, alone or anywhere inside a request, a result, a question, an answer or a state."""

from __future__ import annotations

import base64
import contextlib
import functools
import importlib
import json
import mimetypes
import pathlib
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Self

from . import _arguments
from ._optional import imported

FILE_TYPE = "posthouse.file"

_TEXT_FIELDS = ("name", "media_type", "data")
_SIGNATURES = {
    "image/png": rb"\x89PNG\r\n",
    "image/jpeg": rb"\xff\xd8\xff",
    "image/gif": rb"GIF8[79]a",
    "image/webp": rb"RIFF....WEBP",
    "application/pdf": rb"%PDF-",
}


class _PydanticSerializer:
    """pydantic asks a value in a field of ``Any`` for its serializer. The class has none, as it is no model."""

    def __get__(self, file: File | None, owner: type) -> object:
        if file is None or not (core := imported("pydantic_core")):
            raise AttributeError("__pydantic_serializer__")
        return core.SchemaSerializer(File.__get_pydantic_core_schema__(File, None))


@dataclass(frozen=True, repr=False)
class File:
    """Bytes with a name and a media type. The sender chooses both, so never use the name as a path unchecked.

    A file travels as Base64, which adds a third to its size. So the files of a request fit into just under 48 MiB with
    the default ``max_input``, those of a state into just under 12 MiB, and those of a question or an answer into just
    under 768 KiB.

    A receiver without types gets ``File`` objects too. It gets the JSON form in an untyped field of a pydantic model,
    where a type names a ``dict`` or another object, and if the object is malformed or has further fields. Where a type
    says ``File``, a malformed object fails with ``invalid_request`` or ``invalid_result``.

    Attributes:
        data: The file's contents.
        name: The file's name, or empty.
        media_type: Such as ``image/png``. Default: a guess from the first bytes, else from the name, else
            ``application/octet-stream``.
    """

    data: bytes
    name: str = ""
    media_type: str = ""

    def __post_init__(self) -> None:
        object.__setattr__(self, "data", _arguments.data(self.data, "a file's data"))
        _arguments.text(self.name, "a file's name")
        if not _arguments.text(self.media_type, "media_type"):
            object.__setattr__(self, "media_type", _guess_media_type(self.data, self.name))

    @classmethod
    def read(cls, path: _arguments.Path, media_type: str = "") -> Self:
        """Reads a file from the disk.

        Args:
            path: The file's path. Only its last component becomes the name.
            media_type: The media type. Default: a guess.

        Returns:
            The file.

        Raises:
            OSError: The file cannot be read.
        """
        source = pathlib.Path(path)
        return cls(source.read_bytes(), source.name.encode(errors="replace").decode(), media_type)

    @property
    def is_image(self) -> bool:
        """Whether the media type is that of a picture."""
        return self.media_type.lower().startswith("image/")

    def to_json(self) -> dict[str, str]:
        """Writes the file as it travels in a call.

        Returns:
            A dict with ``type``, ``name``, ``media_type``, and ``data`` in Base64.
        """
        data = base64.b64encode(self.data).decode()
        return {"type": FILE_TYPE, "name": self.name, "media_type": self.media_type, "data": data}

    @classmethod
    def from_json(cls, value: object) -> Self:
        """Reads a file as it travels in a call.

        Args:
            value: A dict as from ``to_json``. A ``File`` is accepted too.

        Returns:
            The file.

        Raises:
            ValueError: The value is not a file.
        """
        if isinstance(value, File):
            return cls(value.data, value.name, value.media_type)
        if not isinstance(value, Mapping) or value.get("type") != FILE_TYPE:
            raise ValueError(f'expected a file, which is an object with the type "{FILE_TYPE}"')
        for field in _TEXT_FIELDS:
            if not isinstance(value.get(field), str):
                raise ValueError(f"a file requires the string {field}")
        try:
            data = base64.b64decode(value["data"], validate=True)
        except ValueError:
            raise ValueError("the file's data is not Base64") from None
        return cls(data, value["name"], value["media_type"])

    def __repr__(self) -> str:
        return f"File(<{len(self.data)} bytes>, name={self.name!r}, media_type={self.media_type!r})"

    @classmethod
    def __get_pydantic_core_schema__(cls, source: object, handler: object) -> object:
        schemas = importlib.import_module("pydantic_core").core_schema
        serialization = schemas.plain_serializer_function_ser_schema(json_default)
        return schemas.no_info_plain_validator_function(cls.from_json, serialization=serialization)

    @classmethod
    def __get_pydantic_json_schema__(cls, schema: object, handler: object) -> dict[str, Any]:
        return file_schema()

    __pydantic_serializer__ = _PydanticSerializer()


def _guess_media_type(data: bytes, name: str) -> str:
    for media_type, signature in _SIGNATURES.items():
        if re.match(signature, data, re.DOTALL):
            return media_type
    return _known_endings().get(pathlib.PurePosixPath(name).suffix.lower(), "application/octet-stream")


@functools.cache
def _known_endings() -> dict[str, str]:
    """The table is Python's own. The system's would make one request differ between machines."""
    return mimetypes.MimeTypes().types_map[True] | {".md": "text/markdown", ".webp": "image/webp"}


def file_schema() -> dict[str, Any]:
    """Returns a new copy of the JSON Schema of a file."""
    properties = {
        "type": {"type": "string", "const": FILE_TYPE},
        "name": {"type": "string"},
        "media_type": {"type": "string"},
        "data": {"type": "string", "contentEncoding": "base64"},
    }
    return {"type": "object", "properties": properties, "required": list(properties)}


def json_default(value: object) -> dict[str, str]:
    """The ``default`` with which ``json.dumps`` writes a value from ``loads``."""
    if not isinstance(value, File):
        raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")
    return value.to_json()


def _revive(entries: dict[str, Any]) -> object:
    """An object with further fields or bad data stays a dict, so that no data is lost."""
    if entries.get("type") == FILE_TYPE and len(entries) == 1 + len(_TEXT_FIELDS):
        with contextlib.suppress(ValueError):
            return File.from_json(entries)
    return entries


_PLAIN = json.JSONDecoder()
_WITH_FILES = json.JSONDecoder(object_hook=_revive)


def loads(text: str | bytes) -> Any:  # noqa: ANN401 - any value of JSON
    """Decodes JSON with its files. Only JSON that has a file pays for the hook."""
    if isinstance(text, bytes):
        text = text.decode(json.detect_encoding(text), "surrogatepass")
    return (_WITH_FILES if FILE_TYPE in text else _PLAIN).decode(text)
