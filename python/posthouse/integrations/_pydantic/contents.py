"""Files, messages and conversations in the forms of Pydantic AI."""

from __future__ import annotations

from collections.abc import Sequence

from pydantic_ai import BinaryContent, messages
from pydantic_ai.conversation import Conversation
from pydantic_ai.conversation_store import ConversationStore

from ..._calls.payload import Value
from ...file import File
from .._toolkit.chat import Message


class StoredHistory:
    def __init__(self, store: ConversationStore, name: str, caller: str) -> None:
        self._store = store
        self._name = name
        self._caller = caller

    async def load(self) -> Conversation:
        return await self._store.load(self._name) or Conversation(conversation_id=self._name)

    async def revision(self) -> str:
        record = await self._store.read_record(self._name)
        return str(record and record.head_id)

    async def store(self, turn: Value) -> None:
        """The turn has the whole conversation, in which the store finds the new messages."""
        record = await self._store.read_record(self._name)
        revision = record and record.revision
        conversation = Conversation(messages=load_messages(turn), conversation_id=self._name, revision=revision)
        await self._store.save(conversation, scope=self._caller)


def dump_messages(history: Sequence[messages.ModelMessage]) -> str:
    return str(messages.ModelMessagesTypeAdapter.dump_json(list(history)).decode())


def load_messages(text: str) -> list[messages.ModelMessage]:
    return list(messages.ModelMessagesTypeAdapter.validate_json(text))


def as_content(part: str | File) -> str | BinaryContent:
    if isinstance(part, str):
        return part
    return BinaryContent.narrow_type(BinaryContent(part.data, media_type=part.media_type, identifier=part.name or None))


def as_prompt(message: Message) -> Value:
    return [as_content(one) for one in message.parts] if message.has_files else message.text


def as_message(message: Message) -> messages.ModelMessage:
    if message.is_user:
        return messages.ModelRequest([messages.UserPromptPart(as_prompt(message))])
    return messages.ModelResponse([messages.TextPart(message.text)])


def with_files(output: Value) -> Value:
    if isinstance(output, BinaryContent):
        return File(output.data, output.identifier, output.media_type)
    return [with_files(one) for one in output] if type(output) is list else output
