"""A `File` arrives as one: alone, in plain JSON, and in each kind of type."""

import copy
import dataclasses
import pickle
from typing import Any, TypedDict

import pydantic
import pytest
from posthouse import Call, CallError, File
from posthouse._calls.payload import decode, encode
from posthouse._typing.read_back import REQUEST
from posthouse._typing.results import loader, shape_of
from posthouse.file import file_schema

PICTURE = File(b"\x89PNG\r\n\x1a\n\xff\0", "é.png")


@dataclasses.dataclass
class Letter:
    enclosed: File | str | dict
    extra: Any = None


class Album(TypedDict):
    pictures: list[File]


class Post(pydantic.BaseModel, strict=True):
    cover: File | str
    more: dict[str, File | None] = {}
    extra: Any = None


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (File, PICTURE),
        (File, File(b"")),
        (Any, {"a": [PICTURE]}),
        (dict | File, PICTURE),
        (File | dict, {"a": 1}),
        (Letter, Letter(PICTURE, [PICTURE])),
        (Album, {"pictures": [PICTURE]}),
        (Post, Post(cover=PICTURE, more={"a": PICTURE, "b": None})),
        (Post, Post(cover="none")),
    ],
)
@pytest.mark.filterwarnings("error")
def test_a_file_arrives_unchanged(annotation, value):
    assert loader(annotation)(decode(*encode(value, REQUEST))) == value == loader(annotation)(decode(*encode(value)))


class Attachment(TypedDict):
    name: str


def test_a_type_of_an_object_gets_the_json_form():
    for annotation in (dict, dict[str, str], dict | None):
        assert loader(annotation)(decode(*encode(PICTURE))) == PICTURE.to_json()
    assert loader(list[Attachment])([PICTURE]) == [{"name": PICTURE.name}]
    assert loader(Attachment | File)(PICTURE) == PICTURE


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
def test_json_may_have_any_unicode_encoding(encoding):
    form, data = encode([PICTURE])
    assert decode(form, data.decode().encode(encoding)) == [PICTURE]


def test_a_model_writes_a_file_in_an_untyped_field():
    assert decode(*encode(Post(cover="", extra=[PICTURE]), REQUEST))["extra"] == [PICTURE]


@pytest.mark.parametrize("is_result", [False, True])
def test_each_type_publishes_the_same_schema(is_result):
    for annotation, field in ((Letter, "enclosed"), (Post, "cover")):
        schema = shape_of(annotation, "", is_result=is_result).document()
        assert schema["properties"][field]["anyOf"][0] == file_schema()


@pytest.mark.parametrize("change", [{"data": "a b!"}, {"data": "é"}, {"name": 5}, {"media_type": None}])
def test_a_malformed_file_stays_a_dict_and_fits_no_type(change):
    sent = {"pictures": [PICTURE.to_json() | change]}
    assert decode(*encode(sent)) == sent
    with pytest.raises(CallError, match=r"pictures\[0\]"):
        loader(Album)(sent)


def test_a_file_is_a_plain_value(tmp_path):
    (tmp_path / "Notes.TXT").write_bytes(b"secret")
    notes = File.read(tmp_path / "Notes.TXT")
    assert (notes.name, notes.media_type, notes.is_image) == ("Notes.TXT", "text/plain", False)
    assert File(PICTURE.data).is_image and "secret" not in repr(notes)
    assert pickle.loads(pickle.dumps(notes)) == copy.deepcopy(notes) == notes
    with pytest.raises(TypeError, match="bytes-like"):
        File("photo.png")


@pytest.mark.optimised
def test_a_photo_fits_the_default_limit_and_its_schema(skill, serving):
    def rename(call: Call[File]) -> File:
        return dataclasses.replace(call.input, name="renamed")

    photo = b"\xff\xd8\xff" + bytes(20 << 20)
    assert serving(rename, input_schema=file_schema()).call(skill, File(photo)) == File(photo, "renamed", "image/jpeg")
