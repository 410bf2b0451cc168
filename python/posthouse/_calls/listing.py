"""A skill's record for the catalogue, from the decorator's arguments and the handler's signature."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from .._backend import frames
from .._typing.json_values import UNICODE, to_json
from .._typing.shapes import Shape

logger = logging.getLogger("posthouse")

JsonSchema = Mapping[str, Any] | str | bool

# The library refuses a record beyond these limits (RecordLimits.swift). A skill of version 0.2.0 started whatever its
# description, tags and annotations were, so those are made to fit.
DESCRIPTION_BYTES = 8 << 10
TAGS = 32
TAG_BYTES = 256
SCHEMA_BYTES = 128 << 10
EXAMPLES = 32
EXAMPLE_BYTES = 2 << 10
# A record has 32 KiB. The rest is for its name, its version, its schemas' digests and its encoding.
TEXT_BYTES = 30 << 10
# With more entries, a description would have no space for their names.
PROFILE_ENTRIES = 256

UNLISTED = frames.encode_list(is_unlisted=True)


def schema_text(schema: JsonSchema | None, what: str) -> str:
    """The JSON of a schema that a program has given, or empty for none."""
    if schema is None:
        return ""
    parsed: object = schema
    if isinstance(schema, str):
        try:
            parsed = json.loads(schema.removeprefix("\ufeff"))
        except ValueError as error:
            raise ValueError(f"{what} is not JSON: {error}") from None
    if not isinstance(parsed, Mapping | bool):
        raise TypeError(f"{what} must be a JSON Schema as a dict or as text; a class belongs in an annotation")
    return to_json(parsed if isinstance(parsed, bool) else dict(parsed), UNICODE)


def example_texts(examples: Iterable[object]) -> list[str]:
    if isinstance(examples, str | bytes | Mapping):
        raise TypeError("examples must be a list of requests")
    return [one if isinstance(one, str) else to_json(one, UNICODE) for one in examples]


def _utf8(text: object) -> bytes:
    return (text if isinstance(text, str) else str(text)).replace("\0", " ").encode(errors="replace")


def join_words(name: object, *details: object) -> str:
    """``name: details`` on one line. A value that is no text is left out."""
    texts = [" ".join(one.split()) for one in (name, *details) if isinstance(one, str) and one.strip()]
    return f"{texts[0]}: {' '.join(texts[1:])}" if len(texts) > 1 else "".join(texts)


@dataclass(frozen=True)
class Profile:
    """The words in which a handler's server describes itself. Each entry is about one of its tools or skills."""

    summary: str = ""
    entries: Sequence[str] = ()
    examples: Sequence[str] = ()

    def description(self, space: int) -> str:
        """Cuts the longest entries first, so that each keeps its beginning. The summary has at least a quarter."""
        entries = [_utf8(f"\n- {one}") for one in self.entries[:PROFILE_ENTRIES]]
        summary = _utf8(self.summary)[: max(space // 4, space - sum(map(len, entries)))]
        space -= len(summary)
        for done, index in enumerate(sorted(range(len(entries)), key=lambda index: len(entries[index]))):
            entries[index] = entries[index][: space // (len(entries) - done)]
            space -= len(entries[index])
        return b"".join([summary, *entries]).decode(errors="ignore").strip()


@dataclass(frozen=True, kw_only=True)
class Listing:
    """``Agent.skill`` explains the fields. The schemas are those that the program has written."""

    name: str
    description: str | None
    tags: Mapping[str, str]
    version: str
    examples: list[str]
    input_schema: str
    output_schema: str
    is_listed: bool

    def with_tags(self, defaults: Mapping[str, str]) -> Listing:
        """Adds the tags that the program has not set. They never displace one of its own."""
        tags = self._fit_tags()
        for key, value in defaults.items():
            if len(tags) < TAGS:
                tags.setdefault(key, value)
            elif key not in tags:
                logger.warning("the catalogue omits the tag %s of the skill %s: it has %d tags", key, self.name, TAGS)
        return replace(self, tags=tags)

    def with_profile(self, profile: Profile) -> Listing:
        """Fills the space that the program's own tags and examples leave in the record."""
        space = max(TEXT_BYTES - sum(len(_utf8(one)) for one in (*self.tags, *self.tags.values(), *self.examples)), 0)
        description = profile.description(min(space, DESCRIPTION_BYTES))
        space -= len(description.encode())
        examples: list[str] = []
        for example in map(_utf8, profile.examples):
            if len(examples) < EXAMPLES and 0 < len(example) <= min(space, EXAMPLE_BYTES):
                examples.append(example.decode())
                space -= len(example)
        return replace(self, description=description, examples=self.examples or examples)

    def fields(self, docstring: str, request: Shape | None, result: Shape | None) -> bytes:
        """The fields of the command LIST."""
        if not self.is_listed:
            # The relay gets only a keyed hash of these, by which it tells the skill's releases apart.
            schema = self.input_schema or self._derive_schema(request, "input")
            return frames.encode_list(version=self.version, input_schema=schema, is_unlisted=True)
        return frames.encode_list(
            description=self._fit_description(docstring if self.description is None else self.description),
            version=self.version,
            tags=to_json(self._fit_tags(), UNICODE),
            examples=to_json(self.examples, UNICODE),
            input_schema=self.input_schema or self._derive_schema(request, "input"),
            output_schema=self.output_schema or self._derive_schema(result, "output"),
        )

    def _fit_description(self, text: str) -> str:
        encoded = _utf8(text)
        if len(encoded) > DESCRIPTION_BYTES:
            logger.warning("the description of the skill %s is cut to %d bytes", self.name, DESCRIPTION_BYTES)
        return encoded[:DESCRIPTION_BYTES].decode(errors="ignore")

    def _fit_tags(self) -> dict[str, str]:
        pairs = sorted((_utf8(key), _utf8(value)) for key, value in self.tags.items())
        fitting = [pair for pair in pairs if max(map(len, pair)) <= TAG_BYTES][:TAGS]
        if len(fitting) < len(pairs):
            text = "the catalogue omits %d tags of the skill %s: the limit is %d tags of %d bytes"
            logger.warning(text, len(pairs) - len(fitting), self.name, TAGS, TAG_BYTES)
        return {key.decode(): value.decode() for key, value in fitting}

    def _derive_schema(self, shape: Shape | None, side: str) -> str:
        try:
            schema = shape.document() if shape else None
            encoded = _utf8(to_json(schema, UNICODE)) if schema else b""
            if self.is_listed and len(encoded) > SCHEMA_BYTES:
                raise ValueError(f"it has {len(encoded)} bytes, and the limit is {SCHEMA_BYTES}")
        except Exception as error:
            # A pydantic model runs the program's own code for its schema.
            if self.is_listed:
                logger.warning("the catalogue omits the %s schema of the skill %s: %s", side, self.name, error)
            return ""
        return encoded.decode()
