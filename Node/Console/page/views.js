// Turns the node's overview into cards. Proto/openapi/console.yaml describes the overview.
import { diagnosisBadge, skillLink } from "./catalogue.js";
import * as charts from "./charts.js";
import { advice, badge, card, html, note, table } from "./dom.js";
import { UNKNOWN, count, plural, size, timestamp } from "./format.js";

/**
 * @typedef {{check: string, result: "ok" | "warning" | "bad", found: string, do: string, nodes: string[],
 *   skills: string[], causes: string[], card: string}} Check
 * @typedef {{agents: number, agrees: boolean, behind: number, failing: string[]}} Gossip
 * @typedef {{ready: boolean, streams: number, channels: number, tenants: number, disk_free_bytes: number,
 *   messages_per_second: number | null, bytes_per_second: number | null, links: string[],
 *   calls_per_second: number | null, failed_calls_per_second: number | null, waiting_calls: number, running_calls: number,
 *   asking_calls: number, round_trips_us: number[], gossip: Gossip | null}} Report
 * @typedef {{name: string, zone: string, region: string, version: string, commit: string, member: string, ring: string,
 *   hosts_metadata: boolean, slots: number, follows: number, copies_wanted: number, copies_whole: number,
 *   report: Report | null}} Member
 * @typedef {{node: string, slots: number, to: string[]}} Move
 * @typedef {{name: string, nodes: number, nodes_up: number, slots: number, votes: number, loss_stops: string,
 *   loss_stops_others: boolean, round_trips_us: (number | null)[], sent_bytes_per_second: (number | null)[]}} Region
 *
 * @typedef {object} Overview
 * @property {string} node
 * @property {string} cluster
 * @property {number} time_ms
 * @property {Check[]} checks
 * @property {{version: number, slots: number, replicas_placed: number, replicas_intended: number, moving: Move[]} | null} ring
 * @property {Member[]} nodes
 * @property {Region[]} regions
 * @property {{name: string, tenant: string, node: string, messages_per_second: number, bytes_per_second: number,
 *   subscribers: number}[]} channels
 * @property {{channel: string, node: string, reader: string, behind: number, stalled_ms: number}[]} slow_readers
 * @property {number} slow_reader_count
 * @property {import("./catalogue.js").Queue[]} queues
 * @property {{name: string, guests: {name: string, revoked: boolean, last_seen_ms: number}[], peers: {name: string,
 *   state: string, error: string, exports: number, imports: number, guests: number, messages_today: number}[]}} federation
 * @property {{name: string, state: string, messages_today: number, bytes_today: number, messages_quota: number,
 *   bytes_quota: number, stored_bytes: number, stored_quota: number}[]} tenants
 * @property {(Move & {time_ms: number, kind: string})[]} events
 */
/** @typedef {{rates: number[], agreeing: number[], linksFrom: string, search: string}} Memory state that the page keeps itself */
/** @typedef {(overview: Overview, memory: Memory) => Element} Card */

const ALONE = "This node is not part of a cluster.";

/** @param {string[]} names */
const listed = (names) => names.slice(0, 5).join(", ") + (names.length > 5 ? ` and ${names.length - 5} more` : "");

/**
 * Sums a figure over the nodes; null if no node reports the figure.
 * @param {Overview} overview @param {(report: Report) => number | null | undefined} figure
 */
export function total({ nodes }, figure) {
  const values = nodes.flatMap(({ report }) => (report && figure(report)) ?? []);
  return values.length ? values.reduce((a, b) => a + b) : null;
}

/** @param {Member} node */
const isUp = (node) => node.member === "self" || node.member === "alive";

/** @param {Member} node */
const place = (node) => [node.region, node.zone].filter(Boolean).join("/") || "no zone";

/**
 * Gives each zone a tone.
 * @param {Member[]} nodes
 */
const zoneTones = (nodes) => new Map([...new Set(nodes.map(place))].sort().map((zone, at) => [zone, `zone${at % 6}`]));

/** @type {Card} */
function figures(overview) {
  const tiles = [
    ["Nodes up", `${overview.nodes.filter(isUp).length} of ${overview.nodes.length}`],
    ["Calls/s", count(total(overview, (report) => report.calls_per_second))],
    ["Failed calls/s", count(total(overview, (report) => report.failed_calls_per_second))],
    ["Calls running", count(total(overview, (report) => report.running_calls))],
    ["Calls waiting", count(total(overview, (report) => report.waiting_calls))],
    ["Calls asking", count(total(overview, (report) => report.asking_calls))],
    ["Messages/s", count(total(overview, (report) => report.messages_per_second))],
    ["Bytes/s", size(total(overview, (report) => report.bytes_per_second))],
    ["Streams", count(total(overview, (report) => report.streams))],
    ["Active channels", count(total(overview, (report) => report.channels))],
    ["Tenants", count(total(overview, (report) => report.tenants))],
  ];
  return html("dl", { id: "figures" },
    ...tiles.map(([name, value]) => html("div", { class: "card" }, html("dt", {}, name), html("dd", {}, value))));
}

/** @param {string} name */
const nodeAddress = (name) => `#cluster/nodes/${encodeURIComponent(name)}`;

/**
 * Links to the skills that a line names, or to its nodes if it is about nodes.
 * @param {Check} line
 */
function subjects({ skills, nodes, card }) {
  const links = card === "cluster/nodes" ? nodes.map((name) => html("a", { href: nodeAddress(name) }, name)) : skills.map(skillLink);
  return links.length ? [html("p", {}, ...links.flatMap((link, at) => [at ? ", " : "Show ", link]))] : [];
}

/** @type {Card} */
function health({ checks }) {
  /** @param {Check} line @returns {Element} */
  const row = (line) => {
    const effects = checks.filter(({ causes }) => causes[0] === line.check);
    return html("li", {}, badge(line.result, line.result), html("strong", {}, html("a", { href: `#${line.card}` }, line.check)),
      html("div", {}, line.found, html("p", { class: "advice" }, ...advice(line.do)), ...subjects(line),
        ...(effects.length ? [html("p", {}, "As a result:"), html("ul", {}, ...effects.map(row))] : [])));
  };
  /** @param {string} result */
  const rows = (result) => checks.filter((line) => line.result === result && !line.causes.length).map(row);
  const [problems, passed] = [[...rows("bad"), ...rows("warning")], rows("ok")];
  return card("health", "Health", problems.length ? "problems and their remedies" : "no problems",
    html("ul", {}, ...problems),
    html("details", {}, html("summary", {}, `${plural(passed.length, "check")} passed`), html("ul", {}, ...passed)));
}

/** @type {Card} */
function ring({ ring, nodes }) {
  if (!ring) return card("ring", "Ring", "", note(ALONE));
  const zones = [...zoneTones(nodes)];
  const parts = zones.flatMap(([zone, tone]) => nodes.filter((node) => place(node) === zone).map((node) => ({
    name: node.name, share: node.slots / ring.slots, tone: isUp(node) ? tone : "bad",
    inSync: node.copies_wanted && isUp(node) ? node.copies_whole / node.copies_wanted : null,
  })));
  const replicas = ring.replicas_placed < ring.replicas_intended
    ? `${ring.replicas_placed} of ${ring.replicas_intended} replicas` : plural(ring.replicas_placed, "replica");
  return card("ring", "Ring", `version ${ring.version}, ${replicas}`,
    charts.ring(parts, count(ring.slots), "slots"),
    charts.legend([...zones.map(([zone, tone]) => [tone, zone]), ["bad", "down"]]),
    charts.legend([["ok", "replicas in sync"], ["warning", "out of sync"]]));
}

/** @param {Member} node */
function condition(node) {
  if (!isUp(node)) return badge(node.member === "suspect" ? "warning" : "bad", node.member);
  if (!node.report) return badge("warning", "no report");
  if (!node.report.ready) return badge("bad", "not ready");
  return node.ring && node.ring !== "serving" ? badge("warning", node.ring) : badge("ok", "up");
}

/** @type {Card} */
function nodes({ nodes, ring }) {
  const tones = zoneTones(nodes);
  const host = nodes.find((node) => node.hosts_metadata);
  const headings = ["Node", "State", "Zone", ">Owns", ">Follows", ">Copied", ">Streams", ">Msg/s", ">Disk free", ">Version"];
  /** @param {Member} node */
  const isChosen = (node) => location.hash === nodeAddress(node.name);
  /** @param {Member} node */
  const fitness = (node) => (isChosen(node) ? -1 : Number(isUp(node)) + Number(node.report?.ready ?? false));
  const list = table(headings, [...nodes].sort((a, b) => fitness(a) - fitness(b)), "", (node) => [
    html("strong", {}, isChosen(node) ? html("mark", {}, node.name) : node.name), condition(node),
    [charts.swatch(tones.get(place(node)) ?? ""), place(node)],
    count(ring && node.slots), count(ring && node.follows),
    node.copies_wanted && isUp(node) ? `${Math.floor((100 * node.copies_whole) / node.copies_wanted)}%` : UNKNOWN,
    count(node.report?.streams), count(node.report?.messages_per_second), size(node.report?.disk_free_bytes),
    node.commit ? `${node.version} (${node.commit})` : node.version,
  ]);
  return card("nodes", "Nodes", host ? `coordinated by ${host.name}` : "", list);
}

/**
 * The tone and the wording of each kind of event.
 * @type {Record<string, string[]>}
 */
const EVENTS = {
  moving: ["accent"], move: ["accent"], failover: ["warning"], up: ["ok", "is up"], down: ["bad", "stopped answering"],
  left: ["muted", "shut down"], restart: ["warning", "restarted"],
};

/** @type {Card} */
function events({ ring, events, node }) {
  /** @param {Move} move */
  const route = (move) => `${plural(move.slots, "slot")} from ${move.node} to ${listed(move.to)}`;
  const pending = (ring?.moving ?? []).map((move) => ({ ...move, kind: "moving", time_ms: 0 }));
  const empty = ring ? "No events yet." : ALONE;
  const list = table(["Time (UTC)", "Event", "Details"], [...pending, ...events], empty, (event) => {
    const [tone, wording] = EVENTS[event.kind] ?? ["muted"];
    const time = event.time_ms ? timestamp(event.time_ms) : "now";
    return [time, badge(tone, event.kind), wording ? `${event.node} ${wording}` : route(event)];
  });
  return card("events", "Moves and failovers", `seen by ${node} since it started`, list);
}

/** @param {string} name */
const regionName = (name) => name || "no region";

/** @type {Card} */
function regions({ regions, ring }) {
  const headings = ["Region", "Nodes up", ">Slots owned", ">etcd votes", "Its loss would stop"];
  const list = table(headings, regions, ring ? "All nodes are in one region." : ALONE, (region) => [
    html("strong", {}, regionName(region.name)),
    badge(region.nodes_up === region.nodes ? "ok" : region.nodes_up ? "warning" : "bad", `${region.nodes_up} of ${region.nodes}`),
    count(region.slots), count(region.votes),
    [region.loss_stops_others ? badge("warning", "affects other regions") : "", ` ${region.loss_stops}`],
  ]);
  return card("region-list", "Regions", "", list);
}

/** @type {Card} */
function regionPairs({ regions }) {
  const pairs = regions
    .flatMap((from) => regions.map((to, at) => ({ from, to, trip: from.round_trips_us[at], sent: from.sent_bytes_per_second[at] })))
    .filter(({ from, to }) => from !== to);
  const most = pairs.reduce((most, { sent }) => Math.max(most, sent ?? 0), 1);
  const list = table(["From", "To", ">Median round trip", ">Sent"], pairs, "There is no other region.", ({ from, to, trip, sent }) => [
    regionName(from.name), regionName(to.name), trip === null ? UNKNOWN : `${(trip / 1000).toFixed(1)} ms`,
    sent === null ? UNKNOWN : [`${size(sent)}/s`, charts.bar(sent / most)],
  ]);
  return card("region-pairs", "Between regions", "all traffic between nodes, with this page's own", list);
}

/** @type {Record<string, string>} */
const LINK_TONES = { down: "bad", congested: "warning", up: "ok" };

/** @type {Card} */
function matrix({ nodes }) {
  if (nodes.length < 2) return card("matrix", "Round trips", "", note("There is no other node."));
  /** @param {number} from @param {number} to */
  const toneOf = (from, to) => {
    const { report } = nodes[from];
    if (!report?.links[to]) return "faint";
    if (report.links[to] !== "up") return LINK_TONES[report.links[to]];
    const trip = report.round_trips_us[to];
    return trip === 0 ? "faint" : trip < 2000 ? "local" : trip < 20000 ? "near" : "far";
  };
  return card("matrix", "Round trips", "from row to column", charts.matrix(nodes.map((node) => node.name), toneOf),
    charts.legend([["local", "under 2 ms"], ["near", "under 20 ms"], ["far", "slower"]]),
    charts.legend([["warning", "congested"], ["bad", "down"], ["faint", "unknown"]]));
}

/** @type {Card} */
function links({ nodes }, { linksFrom }) {
  const chosen = nodes.filter((node) => node.name === linksFrom);
  const order = Object.keys(LINK_TONES);
  const all = (chosen.length ? chosen : nodes)
    .flatMap(({ name, report }) => report?.links.map((state, to) => (
      { name, to, state, rank: order.indexOf(state), trip: state === "down" ? 0 : report.round_trips_us[to] })) ?? [])
    .filter((link) => link.state)
    .sort((a, b) => a.rank - b.rank || b.trip - a.trip);
  const longest = all.reduce((most, link) => Math.max(most, link.trip), 0);
  const list = table(["From", "To", "State", ">Median round trip"], all, "No links are reported.", ({ name, to, state, trip }) => [
    name, nodes[to].name, badge(LINK_TONES[state], state),
    trip ? [`${(trip / 1000).toFixed(2)} ms`, charts.bar(trip / longest)] : UNKNOWN,
  ]);
  const options = ["", ...nodes.map((node) => node.name)].map((value) =>
    html("option", value === linksFrom ? { value, selected: "" } : { value }, value || "all nodes"));
  return card("links", "Links",
    html("label", {}, `${plural(all.length, "link")}, worst first, from `, html("select", {}, ...options)), list);
}

/** @type {Card} */
function gossip({ nodes }, memory) {
  const known = nodes.flatMap(({ name, report }) => (report?.gossip ? [{ name, ...report.gossip }] : []));
  if (known.length === 0) return card("gossip", "Gossip", "", note("No node reports a registry."));
  known.sort((a, b) => +a.agrees - +b.agrees || b.behind - a.behind);
  const list = table(["Node", "Registry", "Failing peers", ">Agents", ">Lacks changes of"], known, "", (node) => [
    node.name, node.agrees ? badge("ok", "converged") : badge("warning", "differs"), listed(node.failing) || UNKNOWN,
    count(node.agents), plural(node.behind, "relay"),
  ]);
  const silent = nodes.length - known.length;
  return card("gossip", "Gossip",
    `${known.filter((node) => node.agrees).length} of ${known.length} registries agree${silent ? `, ${silent} unknown` : ""}`,
    charts.trend(memory.agreeing, "Registries that agree, over the last two minutes"), list);
}

/** @type {Card} */
function channels(overview, { rates }) {
  const isMeasured = total(overview, (report) => report.messages_per_second) !== null;
  const empty = isMeasured ? "No messages in the last seconds." : "Measuring…";
  const [first] = overview.channels;
  const headings = ["Channel", "Tenant", "Owner", ">Readers", ">Bytes/s", ">Messages/s"];
  const list = table(headings, overview.channels, empty, (channel) => [
    channel.name, channel.tenant || UNKNOWN, channel.node, count(channel.subscribers), size(channel.bytes_per_second),
    [count(channel.messages_per_second), charts.bar(channel.messages_per_second / first.messages_per_second)],
  ]);
  return card("channels", "Busiest channels", `recent peak of all channels: ${count(Math.max(0, ...rates))} messages/s`,
    charts.trend(rates, "Messages per second over the last two minutes"), list);
}

/** @type {Card} */
function readers({ slow_readers, slow_reader_count }) {
  const list = table(["Channel", "Reader", ">Behind", ">State"], slow_readers, "Every reader keeps up.", (reader) => [
    reader.channel, reader.reader || UNKNOWN, count(reader.behind),
    reader.stalled_ms < 1000 ? badge("accent", "catching up") : badge("warning", `stalled ${count(reader.stalled_ms / 1000)} s`),
  ]);
  return card("readers", "Slow readers", slow_reader_count ? `${count(slow_reader_count)} in all` : "", list);
}

/** @type {Card} */
function tenants({ tenants }) {
  const heads = ["Tenant", ">Messages", ">Bytes", ">Stored", ">Quota used"];
  const list = table(heads, tenants, "No tenants are reported.", (tenant) => {
    const { name, state, messages_today, bytes_today, messages_quota, bytes_quota, stored_bytes, stored_quota } = tenant;
    const used = Math.max(messages_quota && messages_today / messages_quota, bytes_quota && bytes_today / bytes_quota,
      stored_quota && stored_bytes / stored_quota);
    const tone = used >= 1 ? "bad" : used >= 0.8 ? "warning" : "accent";
    return [
      state === "active" ? name : [`${name} `, badge("warning", state)], count(messages_today), size(bytes_today),
      size(stored_bytes),
      messages_quota || bytes_quota || stored_quota ? [`${Math.floor(100 * used)}%`, charts.bar(used, tone)] : "no limit",
    ];
  });
  return card("tenants", "Tenants by use", "today (UTC)", list);
}

/** @type {Card} */
function queues({ queues }, { search }) {
  const found = queues.filter((queue) => queue.name.toLowerCase().includes(search.trim().toLowerCase()));
  const heads = ["Skill", "Diagnosis", "Owner", ">Workers", ">Running", ">Waiting", ">Asking", ">Oldest", ">Retries",
    ">Failed jobs", ">Dead letters"];
  const list = table(heads, found, queues.length ? "No skill has this name." : "No skill has a queue.", (queue) => [
    skillLink(queue.name), diagnosisBadge(queue), queue.node,
    queue.waiting && !queue.workers ? badge("warning", "none") : count(queue.workers),
    count(queue.running), count(queue.waiting), count(queue.asking),
    queue.oldest_ms ? `${count(queue.oldest_ms / 1000)} s` : UNKNOWN,
    count(queue.retries), count(queue.failed_jobs), queue.dead ? badge("warning", count(queue.dead)) : "0",
  ]);
  const field = html("input", { type: "search", value: search, placeholder: "Search", "aria-label": "Search skills" });
  return card("queues", "Queues", html("label", {}, `${plural(found.length, "skill")}, problems first `, field), list);
}

/** @type {Card} */
function peers({ federation }) {
  const heads = ["Cluster", "State", ">Exports", ">Imports", ">Guests", ">Messages today", "Error"];
  const list = table(heads, federation.peers, "This cluster has no peers.", (peer) => [
    peer.name, badge(peer.state === "up" ? "ok" : "warning", peer.state), count(peer.exports), count(peer.imports),
    count(peer.guests), count(peer.messages_today), peer.error,
  ]);
  return card("peers", "Peer clusters", federation.name && `of ${federation.name}`, list);
}

/** @type {Card} */
function guests({ federation, time_ms }) {
  const list = table(["Guest", "State", ">Last seen"], federation.guests, "No agent of a peer has signed in.", (guest) => [
    guest.name, guest.revoked ? badge("warning", "revoked") : "admitted",
    guest.last_seen_ms ? `${count(Math.max(0, time_ms - guest.last_seen_ms) / 1000)} s ago` : UNKNOWN,
  ]);
  return card("guests", "Guests", "last seen first", list);
}

/**
 * The cards of each view, by the fragment of its address.
 * @type {Record<string, Card[]>}
 */
export const VIEWS = {
  "#cluster": [figures, health, ring, nodes, events],
  "#regions": [figures, regions, regionPairs],
  "#network": [figures, matrix, links, gossip],
  "#traffic": [figures, channels, readers, tenants],
  "#queues": [figures, queues],
  "#peers": [figures, peers, guests],
};
