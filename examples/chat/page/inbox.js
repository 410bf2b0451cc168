// The staff's inbox shows what the relay lists, so every member of staff sees the same questions.
const list = document.querySelector("aside ul");
const staff = document.querySelector("aside input");
const note = document.querySelector("aside .status");
let shown = "";

async function decide({ key, user, question }, approved) {
  if (!staff.reportValidity()) return;
  const body = JSON.stringify({ user, approved, staff: staff.value });
  const options = { method: "PUT", headers: { "content-type": "application/json" }, body };
  const response = await fetch(`/inbox/${key}/answers/${question}`, options).catch(() => null);
  if (response?.ok) note.textContent = "";
  else note.textContent = response?.status === 409 ? "That question has closed." : "The answer has failed.";
}

function show(entry) {
  const view = document.querySelector("aside template").content.firstElementChild.cloneNode(true);
  view.querySelector("span").textContent = entry.text;
  view.querySelector(".approve").onclick = () => decide(entry, true);
  view.querySelector(".deny").onclick = () => decide(entry, false);
  return view;
}

for (;;) {
  const text = await fetch("/inbox").then((response) => (response.ok ? response.text() : shown)).catch(() => shown);
  if (text !== shown) list.replaceChildren(...JSON.parse(text).map(show));
  shown = text;
  await new Promise((resolve) => setTimeout(resolve, 1000));
}
