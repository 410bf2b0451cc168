"""``ListTasks`` for an ordinary skill: those of a user's jobs whose keys are the ids of tasks, the newest first."""

from __future__ import annotations

from a2a import types
from a2a.utils import errors
from a2a.utils.constants import DEFAULT_LIST_TASKS_PAGE_SIZE
from a2a.utils.task import validate_history_length, validate_page_size

from ..._a2a_bridge.plain_skill import TASK_STATES, PlainSkillClient, context_of
from ..._a2a_bridge.wire import Message
from ..problems import Problem, from_relay
from ..user_agent import PAGE_KEYS, UserAgent

# The relay knows no contexts and no totals. So the gateway reads keys, at most so many pages for each of the two.
MOST_READS = 10


class TaskList:
    def __init__(self, client: PlainSkillClient, agent: UserAgent, skill: str, query: Message) -> None:
        validate_history_length(query)
        self._size = query.page_size if query.HasField("page_size") else DEFAULT_LIST_TASKS_PAGE_SIZE
        validate_page_size(self._size)
        if query.HasField("status_timestamp_after"):
            raise errors.UnsupportedOperationError("a task of an ordinary skill has no timestamp to filter by")
        self._client = client
        self._agent = agent
        self._skill = skill
        self._query = query
        self._states = [name for name, state in TASK_STATES.items() if query.status in (0, state)]

    async def page(self, most_bytes: int) -> Message:
        page = types.ListTasksResponse(page_size=self._size)
        if not self._states:
            return page
        ids, page.next_page_token = await self._ids()
        size = 0
        for task_id in ids:
            if (task := await self._task(task_id)) is None:
                continue
            if (size := size + task.ByteSize()) > most_bytes:
                detail = f"the tasks exceed the gateway's limit of {most_bytes} bytes: ask for a smaller pageSize"
                raise Problem(502, "result_too_large", detail)
            page.tasks.append(task)
        is_whole = not (self._query.page_token or page.next_page_token)
        page.total_size = len(page.tasks) if is_whole else max(len(page.tasks), await self._count())
        return page

    def _matches(self, key: str) -> bool:
        try:
            return self._query.context_id in ("", context_of(key))
        except errors.TaskNotFoundError:
            return False

    async def _ids(self) -> tuple[list[str], str]:
        """Returns the page's ids, and the token of the next page."""
        ids: list[str] = []
        token = self._query.page_token
        for _ in range(MOST_READS):
            more, token = await self._read(self._size - len(ids), token)
            ids += more
            if not token or len(ids) == self._size:
                break
        return ids, token

    async def _read(self, most: int, token: str) -> tuple[list[str], str]:
        """Only the end of the relay's page has a token, so a page with too many tasks is read again, but shorter."""
        limit = PAGE_KEYS
        while True:
            keys, next_token = await self._agent.job_keys(self._skill, self._states, limit, token)
            ids = list(filter(self._matches, keys))
            if len(ids) <= most:
                return ids, next_token
            limit = keys.index(ids[most])

    async def _count(self) -> int:
        count = 0
        token = ""
        for _ in range(MOST_READS):
            keys, token = await self._agent.job_keys(self._skill, self._states, PAGE_KEYS, token)
            count += sum(map(self._matches, keys))
            if not token:
                break
        return count

    async def _task(self, task_id: str) -> Message:
        """Returns None if the task was erased, or has left the state, since the relay has listed it."""
        try:
            if self._query.include_artifacts:
                task = await self._client.ask("get_task", types.GetTaskRequest(id=task_id), None)
            else:
                task = await from_relay(self._client.summary(task_id))
        except errors.TaskNotFoundError:
            return None
        return task if self._query.status in (0, task.status.state) else None
