// Each turn stores its reply together with the cursor after it, so a reload resumes exactly there.
const turns = JSON.parse(sessionStorage.turns ?? "[]");
const form = document.querySelector("form");
const FILE_BYTES = 10 << 20;
const ENDINGS = { done: "", cancelled: "Stopped." };

/** Repeats a request while the server is being redeployed. All routes are safe to repeat. */
async function request(method, path, body) {
  const options = { method, headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  for (;;) {
    const response = await fetch(path, options).catch(() => null);
    if (response?.ok) return;
    if (response && response.status < 502) throw new Error(`HTTP ${response.status}`, { cause: response.status });
    await new Promise((resolve) => setTimeout(resolve, 1000));
  }
}

async function encodeFile(file) {
  if (file.size > FILE_BYTES) throw new Error("the file is larger than 10 MiB");
  const reader = new FileReader();
  reader.readAsDataURL(new Blob([file]));
  await new Promise((resolve) => (reader.onloadend = resolve));
  if (reader.error) throw reader.error;
  return { type: "posthouse.file", name: file.name, media_type: file.type, data: reader.result.split(",")[1] ?? "" };
}

/** Adds a turn to the page. Returns the function that changes, stores and draws it. */
function show(turn) {
  const view = document.querySelector("template").content.firstElementChild.cloneNode(true);
  const find = (selector) => view.querySelector(selector);

  function update(changes) {
    Object.assign(turn, changes);
    // With textContent, no text of a user or a model becomes markup.
    find(".message").textContent = turn.message;
    find(".reply").textContent = turn.reply;
    find(".question").hidden = !turn.question;
    find(".question span").textContent = turn.question?.text;
    find(".status span").textContent = turn.end ? (ENDINGS[turn.end] ?? `Failed: ${turn.end}`) : turn.note;
    find(".stop").hidden = !turn.isFollowed;
    sessionStorage.turns = JSON.stringify(turns);
  }

  async function answer(approved) {
    const { question } = turn;
    update({ question: null });
    try {
      await request("PUT", `/turns/${turn.id}/answers/${question.id}`, { approved });
    } catch (error) {
      // With 409, the question has an answer already.
      if (error.cause !== 409) update({ question, note: error.message });
    }
  }

  find(".approve").onclick = () => answer(true);
  find(".deny").onclick = () => answer(false);
  find(".stop").onclick = () => request("POST", `/turns/${turn.id}/stop`).catch((error) => update({ note: error.message }));
  document.querySelector("#turns").append(view);
  update({ question: null });
  return update;
}

function follow(turn, update) {
  const source = new EventSource(`/turns/${turn.id}/events?after=${encodeURIComponent(turn.cursor)}`);
  const on = (name, handle) => source.addEventListener(name, (event) => handle(JSON.parse(event.data), event.lastEventId));
  update({ isFollowed: true });
  on("part", (text, cursor) => update({ reply: turn.reply + text, cursor, question: null }));
  on("restart", () => update({ reply: "", cursor: "" }));
  on("question", (question) => update({ question }));
  on("end", (end) => {
    source.close();
    update({ end, question: null, isFollowed: false });
  });
  source.onopen = () => update({ note: "" });
  source.onerror = () => {
    update({ note: "Reconnecting…" });
    // The browser reconnects with Last-Event-ID by itself, but not after an HTTP error, such as a proxy's 502.
    if (source.readyState === EventSource.CLOSED) setTimeout(() => follow(turn, update), 1000);
  };
}

form.onsubmit = async (event) => {
  event.preventDefault();
  const text = form.elements.text.value;
  const [file] = form.elements.file.files;
  const message = [text, file?.name].filter(Boolean).join("\n");
  if (!message) return;
  form.reset();
  const turn = { id: crypto.randomUUID(), message, reply: "", cursor: "", note: "Sending…" };
  turns.push(turn);
  const update = show(turn);
  try {
    await request("PUT", `/turns/${turn.id}`, { text, file: file && (await encodeFile(file)) });
    follow(turn, update);
  } catch (error) {
    update({ end: error.message });
  }
};

for (const turn of turns) {
  const update = show(turn);
  if (!turn.end) follow(turn, update);
}
