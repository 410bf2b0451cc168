"""Google's ADK and Microsoft's Agent Framework as their users run them, for a2a_clients.py: `ROLE TOKEN [URL PORT]`.

A client reads one turn of a conversation from each line, and prints what its user gets."""

import asyncio
import json
import socket
import sys
import warnings

import httpx

ROLE, TOKEN, *WORDS = sys.argv[1:]
HTTP = httpx.AsyncClient(headers={"Authorization": f"Bearer {TOKEN}"}, timeout=120, trust_env=False)


def remote_agent(url, streams=True):
    from a2a.client import ClientConfig, ClientFactory
    from google.adk.agents.remote_a2a_agent import RemoteA2aAgent

    blocking = {"a2a_client_factory": ClientFactory(ClientConfig(httpx_client=HTTP, streaming=False))}
    options = {"httpx_client": HTTP} if streams else blocking
    return RemoteA2aAgent("remote", url + "/.well-known/agent-card.json", **options)


def delegating_agent(url):
    """An agent whose model hands each request to the remote agent."""
    from google.adk.agents import LlmAgent
    from google.adk.models import BaseLlm, LlmResponse
    from google.genai import types

    class Model(BaseLlm):
        async def generate_content_async(self, llm_request, stream=False):
            transfer = types.Part.from_function_call(name="transfer_to_agent", args={"agent_name": "remote"})
            yield LlmResponse(content=types.ModelContent(transfer))

    model = Model(model="scripted")
    return LlmAgent(name="concierge", description="Plans trips.", model=model, sub_agents=[remote_agent(url)])


class Adk:
    def __init__(self, url, delegates=False, streams=True):
        from google.adk.runners import InMemoryRunner

        self.runner = InMemoryRunner(delegating_agent(url) if delegates else remote_agent(url, streams))
        self.session = None
        self.request = None

    async def turn(self, text=None, answer=None):
        """The result has only what the session stores, which is all that the next agent or turn sees."""
        from google.genai import types

        sessions = self.runner.session_service
        owner = {"app_name": self.runner.app_name, "user_id": "user"}
        self.session = self.session or await sessions.create_session(**owner)
        part = types.Part(text=text)
        if answer is not None:
            response = {"id": self.request.id, "name": self.request.name, "response": {"result": answer}}
            part = types.Part(function_response=response)
        earlier = len(self.session.events)
        async for _ in self.runner.run_async(
            user_id="user", session_id=self.session.id, new_message=types.UserContent(part)
        ):
            pass
        self.session = await sessions.get_session(**owner, session_id=self.session.id)
        events = [one for one in self.session.events[earlier:] if one.author == "remote" and one.is_final_response()]
        parts = [part for one in events if one.content for part in one.content.parts]
        found = {"text": "".join(one.text or "" for one in parts)}
        if requests := [one.function_call for one in parts if one.function_call]:
            self.request = requests[-1]
            found["question"] = self.request.args["input_required"]
        if errors := [one.error_message for one in events if one.error_message]:
            found["error"] = errors[-1]
        return found


class AgentFramework:
    def __init__(self, url, streams=False):
        from agent_framework_a2a import A2AAgent

        self.agent = A2AAgent(url=url, http_client=HTTP)
        self.session = self.agent.create_session()
        self.streams = streams

    async def turn(self, text=None, answer=None):
        run = self.agent.run(text or json.dumps(answer), session=self.session, stream=self.streams)
        response = await (run.get_final_response() if self.streams else run)
        contents = [one for message in response.messages for one in message.contents]
        found = {"text": "".join(one.text or "" for one in contents if not one.user_input_request)}
        if response.user_input_requests:
            found["question"] = response.user_input_requests[-1].text.splitlines()[0]
        return found


async def converse(kind):
    """A line with `begin` starts a new conversation."""
    while line := await asyncio.to_thread(sys.stdin.readline):
        turn = json.loads(line)
        if "begin" in turn:
            conversation = kind(**turn.pop("begin"))
        print(json.dumps(await conversation.turn(**turn)), flush=True)


async def serve_adk(url, port):
    import uvicorn
    from google.adk.a2a.utils.agent_to_a2a import to_a2a

    app = to_a2a(delegating_agent(url), host="127.0.0.1", port=int(port))
    listener = socket.create_server(("127.0.0.1", int(port)), reuse_port=True)
    print("agent: serving now", file=sys.stderr, flush=True)
    await uvicorn.Server(uvicorn.Config(app, log_level="error")).serve([listener])


if __name__ == "__main__":
    warnings.simplefilter("ignore")
    clients = {"adk": Adk, "agent-framework": AgentFramework}
    asyncio.run(serve_adk(*WORDS) if ROLE == "adk-server" else converse(clients[ROLE]))
