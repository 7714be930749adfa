"use strict";
// The report page: explains the anomalies of a history and draws its operations, faults and nodes on one time axis.
// `page/mod.rs` describes the packed data. Text from the history is only ever inserted as text, never as HTML.

const NONE = 0xffffffff;
const STATUS = ["ok", "fail", "unknown"];
const COLUMNS = ["wait", "took", "process", "event", "completion", "key", "flags"];
const LIGHT = { paper: "#ffffff", ink: "#1b1f24", soft: "#59636e", line: "#d7dce1", faint: "#e6e9ec", ok: "#4477aa", fail: "#a8adb3",
  unknown: "#c98a00", marked: "#cc3311", fault: "#f3d9b1", edge: "#a0651a", leader: "#7a4fb5", leading: "#d5c2f0",
  down: "#c9ced4", message: "#2b8a66" };
const DARK = { paper: "#14171a", ink: "#e6e9ec", soft: "#a2abb5", line: "#343a41", faint: "#2a2f35", ok: "#6ea3d8", fail: "#6d757d",
  unknown: "#e5b13a", marked: "#ff7a66", fault: "#5a3f1c", edge: "#e0a95c", leader: "#b794e8", leading: "#553a80",
  down: "#4a525a", message: "#5cc79c" };

const dark = matchMedia("(prefers-color-scheme: dark)");
const $ = (id) => document.getElementById(id);
let colours = dark.matches ? DARK : LIGHT;
let meta, ops, messages, lanes, marked = [], moment = null, selected = -1;
const nameOf = (node) => meta.names[node - 1] ?? `n${node}`;

/** Creates an element; strings among the children become text. */
function make(tag, attributes = {}, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value != null) element.setAttribute(name, value);
  }
  element.append(...children.flat().filter((child) => child != null));
  return element;
}

// ---------------------------------------------------------------------------------------------------------- data

async function unpack() {
  const text = $("data").textContent;
  let packed;
  try {
    packed = await (await fetch("data:application/octet-stream;base64," + text)).blob();
  } catch {
    packed = new Blob([Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0))]);
  }
  $("data").remove();
  const bytes = await new Response(packed.stream().pipeThrough(new DecompressionStream("gzip"))).arrayBuffer();
  const length = new DataView(bytes).getUint32(0, true);
  meta = JSON.parse(new TextDecoder().decode(new Uint8Array(bytes, 4, length)));
  let at = 4 + Math.ceil(length / 4) * 4;
  const column = (count) => {
    const values = new Uint32Array(bytes, at, count);
    at += 4 * count;
    return values;
  };
  const raw = Object.fromEntries(COLUMNS.map((name) => [name, column(meta.operations)]));
  const sent = [column(meta.messages), column(meta.messages), column(meta.messages)];
  const lines = new TextDecoder().decode(new Uint8Array(bytes, at));
  ops = operations(raw, lines);
  messages = { start: sums(sent[0]), took: sent[1], route: sent[2] };
}

/** Returns the running sum of ticks, in seconds. */
function sums(waits) {
  const times = new Float64Array(waits.length);
  let ticks = 0;
  for (let i = 0; i < waits.length; i++) times[i] = meta.begin + (ticks += waits[i]) * meta.tick;
  return times;
}

function operations(raw, text) {
  const count = raw.wait.length, start = sums(raw.wait), end = new Float64Array(count), status = new Uint8Array(count);
  const bucket = new Uint8Array(count), breaks = new Uint32Array(count + 1);
  let longest = 0, at = 0;
  for (let i = 0; i < count; i++) {
    const took = raw.took[i];
    end[i] = took === NONE ? meta.end : start[i] + took * meta.tick;
    if (took !== NONE && took > longest) longest = took;
    status[i] = raw.flags[i] & 3;
    // Eight steps for each power of ten, from a microsecond.
    bucket[i] = took === NONE ? 63 : Math.min(63, Math.log10(took * meta.tick * 1e6 + 1) * 8);
    at = text.indexOf("\n", at) + 1;
    breaks[i + 1] = at;
  }
  return { ...raw, count, start, end, status, bucket, breaks, text, longest: longest * meta.tick };
}

/** Returns process, node, call and result of an operation. */
const parts = (op) => ops.text.slice(ops.breaks[op], ops.breaks[op + 1] - 1).split("\t");

/** Returns the first place at or after `from` whose value in `times` is at least `time`; `list` has ascending indexes into it. */
function search(times, time, from = 0, list = null) {
  let low = from, high = list ? list.length : times.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (times[list ? list[middle] : middle] < time) low = middle + 1; else high = middle;
  }
  return low;
}

/** Assigns each operation a row: that of its client, or the first one that its process finds free. */
function assignLanes() {
  const lane = new Uint16Array(ops.count);
  if (meta.clients) {
    for (let i = 0; i < ops.count; i++) lane[i] = ops.process[i] % meta.clients;
    lanes = { of: lane, count: meta.clients };
    return;
  }
  const last = new Map(), row = new Map(), free = [];
  for (let i = 0; i < ops.count; i++) last.set(ops.process[i], Math.max(last.get(ops.process[i]) ?? 0, ops.end[i]));
  for (let i = 0; i < ops.count; i++) {
    const process = ops.process[i];
    if (!row.has(process)) {
      let place = free.findIndex((until) => until <= ops.start[i]);
      if (place < 0) place = free.length;
      free[place] = last.get(process);
      row.set(process, Math.min(place, 65535));
    }
    lane[i] = row.get(process);
  }
  lanes = { of: lane, count: Math.max(1, free.length) };
}

/** Sorts the operations by row and status. Those that do not match the search are in a fourth group. */
function group(matches) {
  const place = (i) => lanes.of[i] * 4 + (matches && !matches[i] ? 3 : ops.status[i]);
  const counts = new Uint32Array(lanes.count * 4);
  for (let i = 0; i < ops.count; i++) counts[place(i)]++;
  lanes.groups = Array.from(counts, (count) => new Int32Array(count));
  counts.fill(0);
  for (let i = 0; i < ops.count; i++) { const at = place(i); lanes.groups[at][counts[at]++] = i; }
}

// ---------------------------------------------------------------------------------------------------------- time axis

const LEFT = 92;
const view = { from: 0, to: 1 };
let canvas, pen, width = 0, tracks = [], bins = null, pending = false;

const x = (time) => LEFT + ((time - view.from) / (view.to - view.from)) * (width - LEFT);
const timeAt = (place) => view.from + ((place - LEFT) / (width - LEFT)) * (view.to - view.from);

function show(from, to) {
  const span = Math.max(to - from, 1e-9), all = meta.end - meta.begin || 1;
  const limited = Math.min(span, all * 1.04);
  const middle = (from + to) / 2;
  view.from = Math.max(meta.begin - all * 0.02, Math.min(middle - limited / 2, meta.end + all * 0.02 - limited));
  view.to = view.from + limited;
  redraw();
}

const zoom = (factor, around = (view.from + view.to) / 2) =>
  show(around - (around - view.from) * factor, around + (view.to - around) * factor);
const pan = (part) => show(view.from + (view.to - view.from) * part, view.to + (view.to - view.from) * part);

function redraw() {
  if (pending) return;
  pending = true;
  requestAnimationFrame(() => { pending = false; draw(); });
  listLogs();
}

function seconds(time, span = view.to - view.from) {
  if (meta.timeless) return `${Math.round(time * 1e9)}`;
  const digits = Math.max(0, Math.min(9, Math.ceil(1 - Math.log10(span / 10))));
  return time.toFixed(digits) + " s";
}

function duration(micros) {
  return micros < 1e3 ? `${+micros.toPrecision(3)} µs` : micros < 1e6 ? `${+(micros / 1e3).toPrecision(3)} ms` : `${+(micros / 1e6).toPrecision(3)} s`;
}

function layout() {
  const rowsOfNodes = meta.nodes.length;
  const laneHeight = Math.max(4, Math.min(22, Math.floor(900 / lanes.count)));
  tracks = [{ name: "", height: 22, draw: drawAxis }];
  if (ops.count && !meta.timeless) {
    tracks.push({ name: "operations/s", height: 56, draw: drawRate }, { name: "latency", height: 120, draw: drawLatency });
  }
  for (const kind of [...new Set(meta.faults.map((fault) => fault.kind))]) {
    tracks.push({ name: kind, height: 20, draw: drawFaults, faults: meta.faults.filter((fault) => fault.kind === kind) });
  }
  if (meta.indexes.some(([, , index]) => index > 0)) tracks.push({ name: "log index", height: 56, draw: drawIndexes });
  if (meta.clocks.length) tracks.push({ name: "clock offset", height: 46, draw: drawClocks });
  if (rowsOfNodes) {
    tracks.push({ rows: meta.nodes.map((node) => `node ${nameOf(node)}`), height: NODE_ROW * rowsOfNodes + 4, draw: drawNodes });
  }
  tracks.push({ name: meta.clients ? "clients" : "processes", height: laneHeight * lanes.count + 4, draw: drawLanes, laneHeight });
  let top = 0;
  for (const track of tracks) { track.top = top; top += track.height + 6; }
  const ratio = Math.min(window.devicePixelRatio || 1, 2);
  width = canvas.clientWidth;
  canvas.style.height = `${top}px`;
  canvas.width = Math.round(width * ratio);
  canvas.height = Math.round(top * ratio);
  pen.setTransform(ratio, 0, 0, ratio, 0, 0);
}

function draw() {
  if (!width) return;
  pen.fillStyle = colours.paper;
  pen.fillRect(0, 0, width, canvas.clientHeight);
  for (const track of tracks) {
    pen.save();
    pen.font = "11px system-ui, sans-serif";
    pen.textBaseline = "middle";
    pen.fillStyle = colours.soft;
    for (const [row, name] of (track.rows ?? [track.name]).entries()) {
      pen.fillText(name, 6, track.rows ? heightOfNode(track, meta.nodes[row]) : track.top + Math.min(track.height / 2, 12));
    }
    pen.save();
    pen.beginPath();
    pen.rect(LEFT, track.top - 2, width - LEFT, track.height + 4);
    pen.clip();
    // A track with a vertical axis adds its labels, each with its height.
    track.ticks = [];
    track.draw(track);
    pen.restore();
    pen.textAlign = "right";
    for (const [text, height] of track.ticks) pen.fillText(text, LEFT - 4, height);
    pen.restore();
  }
}

/** Returns a round number of at least `least`. */
function round(least) {
  const power = 10 ** Math.floor(Math.log10(least));
  return [1, 2, 5, 10].map((times) => times * power).find((step) => step >= least * 0.999);
}

function drawAxis(track) {
  const step = round((view.to - view.from) / Math.max(1, (width - LEFT) / 110));
  pen.strokeStyle = colours.line;
  pen.fillStyle = colours.soft;
  for (let time = Math.ceil(view.from / step) * step; time < view.to; time += step) {
    pen.beginPath();
    pen.moveTo(x(time), 16);
    pen.lineTo(x(time), 22);
    pen.stroke();
    pen.fillText(seconds(time), x(time) + 3, track.top + 9);
  }
  pen.fillStyle = colours.marked;
  for (const op of marked) triangle(x(ops.start[op]), 22);
  let free = 0;
  for (const [name, time] of meta.phases.slice(1).reverse()) {
    pen.fillStyle = colours.soft;
    pen.fillRect(x(time), 0, 1, 22);
    if (free && x(time) + 40 > free) continue;
    free = x(time);
    pen.fillText(name, x(time) + 3, 19);
  }
}

function triangle(at, bottom) {
  pen.beginPath();
  pen.moveTo(at, bottom);
  pen.lineTo(at - 4, bottom - 7);
  pen.lineTo(at + 4, bottom - 7);
  pen.fill();
}

/** Counts the operations that ended in each interval, by status and latency. Keeps the result for views nearby. */
function count() {
  // Shorter intervals than this would hold single operations.
  const span = view.to - view.from, step = round(Math.max(span / 240, (meta.end - meta.begin) / 3000));
  if (bins && bins.step === step && bins.from <= Math.max(view.from, meta.begin) && bins.to >= Math.min(view.to, meta.end)) return bins;
  const from = Math.max(Math.floor(meta.begin / step), Math.floor((view.from - span) / step)) * step;
  const size = Math.ceil((Math.min(view.to + span, meta.end) - from) / step) + 1;
  const counts = new Uint32Array(size * 3), latencies = new Uint32Array(size * 64);
  const last = search(ops.start, from + size * step);
  for (let i = search(ops.start, from - ops.longest); i < last; i++) {
    const bin = Math.floor((ops.end[i] - from) / step);
    if (bin < 0 || bin >= size || ops.took[i] === NONE) continue;
    counts[bin * 3 + ops.status[i]]++;
    if (ops.status[i] === 0) latencies[bin * 64 + ops.bucket[i]]++;
  }
  return (bins = { step, from, to: from + size * step, size, counts, latencies });
}

function line(points, colour, dashes = []) {
  pen.strokeStyle = colour;
  pen.lineWidth = 1.5;
  pen.setLineDash(dashes);
  pen.beginPath();
  let open = false;
  for (const [at, height] of points) {
    if (height === null) { open = false; continue; }
    // A value without neighbours is a dot.
    if (open) pen.lineTo(at, height); else { pen.moveTo(at - 1, height); pen.lineTo(at + 1, height); }
    open = true;
  }
  pen.stroke();
  pen.setLineDash([]);
}

function scale(track, label, height) {
  pen.fillStyle = colours.soft;
  pen.fillText(label, LEFT + 4, height);
  pen.fillStyle = colours.line;
  pen.fillRect(LEFT, track.top + track.height - 1, width - LEFT, 1);
}

function drawRate(track) {
  const { step, from, size, counts } = count();
  let most = 1;
  for (const number of counts) most = Math.max(most, number);
  const place = (bin, status) => [x(from + (bin + 0.5) * step), track.top + track.height - 2 - (counts[bin * 3 + status] / most) * (track.height - 12)];
  for (const [status, colour, dashes] of [[1, colours.fail, [2, 2]], [2, colours.unknown, [5, 3]], [0, colours.ok, []]]) {
    line(Array.from({ length: size }, (_, bin) => place(bin, status)), colour, dashes);
  }
  scale(track, `${+(most / step).toPrecision(3)}/s`, track.top + 6);
}

function drawLatency(track) {
  const { step, from, size, latencies } = count();
  let least = 63, most = 0;
  for (let at = 0; at < latencies.length; at++) if (latencies[at]) { least = Math.min(least, at % 64); most = Math.max(most, at % 64); }
  if (least > most) return;
  // The axis is logarithmic, and covers whole powers of ten of microseconds.
  const lowest = Math.floor(least / 8), highest = Math.floor(most / 8) + 1;
  const height = (power) => track.top + track.height - 6 - ((power - lowest) / (highest - lowest)) * (track.height - 28);
  for (let power = lowest; power <= highest; power++) {
    pen.fillStyle = colours.line;
    pen.fillRect(LEFT, height(power), width - LEFT, 1);
    track.ticks.push([duration(10 ** power), height(power)]);
  }
  const quantile = (bin, part) => {
    const all = latencies.subarray(bin * 64, bin * 64 + 64);
    let left = all.reduce((sum, number) => sum + number, 0) * part;
    if (!left) return null;
    return height((all.findIndex((number) => (left -= number) <= 0) + 0.5) / 8);
  };
  for (const [part, colour, dashes] of [[0.99, colours.edge, [5, 3]], [0.5, colours.ok, []]]) {
    line(Array.from({ length: size }, (_, bin) => [x(from + (bin + 0.5) * step), quantile(bin, part)]), colour, dashes);
  }
  pen.fillStyle = colours.soft;
  pen.fillText("of successful operations; solid: median, dashed: 99th percentile", LEFT + 4, track.top + 12);
}

function drawFaults(track) {
  for (const fault of track.faults) {
    const from = x(fault.from), to = Math.max(x(fault.to ?? meta.end), from + 2);
    if (to < LEFT || from > width) continue;
    if (fault.result === "skipped") {
      pen.strokeStyle = colours.soft;
      pen.strokeRect(from - 3, track.top + 6, 6, 6);
      continue;
    }
    pen.fillStyle = colours.fault;
    pen.fillRect(from, track.top + 1, to - from, track.height - 2);
    pen.strokeStyle = colours.edge;
    pen.setLineDash(fault.result === "doubtful" ? [3, 3] : []);
    pen.strokeRect(from + 0.5, track.top + 1.5, to - from - 1, track.height - 3);
    pen.setLineDash([]);
    label([fault.fault, `${fault.kind} ${fault.nodes.map(nameOf).join(" ")}`], from, to, track.top + track.height / 2);
  }
}

/** Writes the first of the texts that fits between two places, or none: a part of a word or number would mislead. */
function label(texts, from, to, middle, colour = colours.ink) {
  const left = Math.max(from, LEFT) + 4, room = Math.min(to, width) - left - 3;
  const text = room > 20 && texts.find((text) => pen.measureText(text).width <= room);
  pen.fillStyle = colour;
  if (text) pen.fillText(text, left, middle);
}

const colourOfNode = (number) => [colours.ok, colours.marked, colours.leader, colours.message, colours.unknown][number % 5];

/** Draws how far each node is in the log. Equal lines lie a pixel apart, so that all can be seen. */
function drawIndexes(track) {
  const most = meta.indexes.reduce((largest, [, , index]) => Math.max(largest, index), 1);
  meta.nodes.forEach((node, number) => {
    const own = meta.indexes.filter((reading) => reading[1] === node);
    const points = own.flatMap(([time, , index], place) => {
      const height = track.top + track.height - 2 - (number % 5) - (index / most) * (track.height - 8);
      return [[x(time), height], [x(own[place + 1]?.[0] ?? meta.end), height]];
    });
    line(points, colourOfNode(number), number < 5 ? [] : [4, 2]);
    pen.fillStyle = colourOfNode(number);
    pen.fillText(nameOf(node), LEFT + 60 + 56 * number, track.top + 6);
  });
  scale(track, `${most}`, track.top + 6);
}

function drawClocks(track) {
  // As arguments of Math.max, the readings of an hour would exceed the stack.
  const most = meta.clocks.reduce((largest, [, , ahead]) => Math.max(largest, Math.abs(ahead)), 1e-3);
  const middle = track.top + track.height / 2;
  pen.fillStyle = colours.line;
  pen.fillRect(LEFT, middle, width - LEFT, 1);
  meta.nodes.forEach((node, number) => {
    const own = meta.clocks.filter((reading) => reading[1] === node);
    const points = own.map(([time, , ahead]) => [x(time), middle - (ahead / most) * (track.height / 2 - 4)]);
    line(points, colourOfNode(number), number < 5 ? [] : [4, 2]);
  });
  scale(track, `± ${duration(Math.round(most * 1e6))}`, track.top + 6);
}

/** The height of a node's row, which has its name, its terms and its bars. */
const NODE_ROW = 24;
const heightOfNode = (track, node) => track.top + 2 + NODE_ROW * (meta.nodes.indexOf(node) + 0.5);

function drawNodes(track) {
  pen.fillStyle = colours.faint;
  for (const node of meta.nodes) pen.fillRect(LEFT, heightOfNode(track, node) + NODE_ROW / 2, width - LEFT, 1);
  pen.fillStyle = colours.leading;
  meta.leaders.forEach(([time, nodes], place) => {
    const until = meta.leaders[place + 1]?.[0] ?? meta.end;
    for (const node of nodes) pen.fillRect(x(time), heightOfNode(track, node) - 8, Math.max(1, x(until) - x(time)), 16);
  });
  for (const node of meta.nodes) {
    const terms = meta.terms.filter((change) => change[1] === node), middle = heightOfNode(track, node);
    terms.forEach(([time, , term], place) => {
      pen.fillStyle = colours.soft;
      pen.fillRect(x(time), middle - 8, 1, 16);
      label([`term ${term}`], x(time), x(terms[place + 1]?.[0] ?? meta.end), middle);
    });
  }
  for (const fault of meta.faults.filter(({ result }) => result !== "skipped")) {
    for (const [node, end] of fault.stops.filter(([node]) => meta.nodes.includes(node))) {
      const from = x(fault.from), to = x(end ?? meta.end), middle = heightOfNode(track, node);
      pen.fillStyle = colours.down;
      pen.fillRect(from, middle - 8, Math.max(2, to - from), 16);
      label([fault.kind === "pause" ? "paused" : "down"], from, to, middle);
    }
  }
  pen.fillStyle = colours.marked;
  for (const [time, node] of meta.exits) if (meta.nodes.includes(node)) pen.fillText("✕ exited", x(time) - 4, heightOfNode(track, node));
  const first = logsFrom(view.from), last = logsFrom(view.to);
  pen.fillStyle = colours.ink;
  if (last - first < 3000) for (const [time, node] of meta.logs.slice(first, last)) {
    if (meta.nodes.includes(node)) pen.fillRect(x(time), heightOfNode(track, node) + 8, 1, 4);
  }
  if ($("arrows")?.getAttribute("aria-pressed") === "true") drawMessages(track);
}

/** Returns the number of log lines before a time. */
function logsFrom(time) {
  let low = 0, high = meta.logs.length;
  while (low < high) { const middle = (low + high) >> 1; if (meta.logs[middle][0] < time) low = middle + 1; else high = middle; }
  return low;
}

/** Lists the log lines in view, once it has stopped moving. */
let listing;
function listLogs() {
  clearTimeout(listing);
  if (!meta.logs.length || !$("logs")) return;
  listing = setTimeout(() => {
    const first = logsFrom(view.from), last = logsFrom(view.to), shown = meta.logs.slice(first, Math.min(last, first + 200));
    $("logs").replaceChildren(...shown.map(([time, node, text]) => make("tr", {}, make("td", { class: "number" }, `${time.toFixed(3)} s`), make("td", {}, nameOf(node)), make("td", {}, text))));
    $("lines").textContent = `${last - first} log lines in view` + (last - first > 200 ? ", the first 200 of them" : "");
  }, 200);
}

const MOST_ARROWS = 4000;

function drawMessages(track) {
  const first = search(messages.start, view.from - 0.5), last = search(messages.start, view.to);
  if (last - first > MOST_ARROWS) {
    pen.fillStyle = colours.ink;
    return pen.fillText(`zoom in to see ${(last - first).toLocaleString("en")} messages`, LEFT + 60, track.top + 10);
  }
  const named = last - search(messages.start, view.from) < 80;
  pen.lineWidth = 1;
  for (let i = first; i < last; i++) {
    const [from, to] = [heightOfNode(track, messages.route[i] & 255), heightOfNode(track, (messages.route[i] >> 8) & 255)];
    const lost = messages.took[i] === NONE, begin = x(messages.start[i]);
    const end = lost ? begin + 6 : x(messages.start[i] + messages.took[i] * meta.tick), part = lost ? 0.35 : 1;
    const height = from + (to - from) * part;
    pen.strokeStyle = pen.fillStyle = lost ? colours.marked : colours.message;
    pen.beginPath();
    pen.moveTo(begin, from);
    pen.lineTo(end, height);
    pen.stroke();
    pen.fillRect(end - 1.5, height - 1.5, 3, 3);
    if (named) pen.fillText(meta.kinds[messages.route[i] >> 16], begin + 4, from + (to - from) * 0.25);
  }
}

/** Returns the bodies of the messages that a node sent or received at about this time. */
function bodiesAt(node, time, near) {
  const [before, bodies] = meta.bodies ?? [0, []], found = [];
  for (let i = search(messages.start, time - near - 0.5); i < search(messages.start, time + near) && found.length < 6; i++) {
    const from = messages.route[i] & 255, to = (messages.route[i] >> 8) & 255, lost = messages.took[i] === NONE;
    const isSent = from === node && messages.start[i] >= time - near;
    const isReceived = to === node && !lost && Math.abs(messages.start[i] + messages.took[i] * meta.tick - time) <= near;
    if (bodies[i - before] && (isSent || isReceived)) found.push(`${nameOf(from)} → ${nameOf(to)}${lost ? " (lost)" : ""}  ${bodies[i - before]}`);
  }
  return found;
}

function drawLanes(track) {
  const height = track.laneHeight, inner = height > 8 ? height - 4 : Math.max(2, height - 1);
  for (let lane = 0; lane < lanes.count; lane++) {
    const top = track.top + 2 + lane * height;
    if (height > 8) { pen.fillStyle = colours.line; pen.fillRect(LEFT, top + inner / 2, width - LEFT, 1); }
    const [ok, fail, unknown, others] = lanes.groups.slice(lane * 4, lane * 4 + 4);
    bars(others, top, inner, colours.faint);
    bars(ok, top, inner, colours.ok);
    bars(fail, top + inner / 4, inner / 2, colours.fail);
    bars(unknown, top, inner, colours.unknown, true);
  }
  for (const op of marked) frame(op, track, colours.marked);
  if (selected >= 0) frame(selected, track, colours.ink);
}

/** Draws operations of one row. Those that are narrower than a pixel are drawn as one bar. */
function bars(list, top, height, colour, hollow = false) {
  pen.fillStyle = pen.strokeStyle = colour;
  const drawn = [];
  let from = 0, to = -1;
  const flush = () => { if (to > from) pen.fillRect(from, top, to - from, height); to = -1; };
  for (let at = search(ops.start, view.from - ops.longest, 0, list); at < list.length; ) {
    const op = list[at];
    if (ops.start[op] > view.to) break;
    if (ops.end[op] < view.from) { at++; continue; }
    const left = x(ops.start[op]), right = Math.max(x(ops.end[op]), left + 1);
    if (right - left > 4) {
      flush();
      pen.fillStyle = hollow ? colours.paper : colour;
      pen.fillRect(left, top, right - left - 1, height);
      if (hollow) pen.strokeRect(left + 0.5, top + 0.5, right - left - 1.5, height - 1);
      pen.fillStyle = colour;
      if (right - left > 34 && height > 10) drawn.push([op, left, right]);
      at++;
    } else {
      if (left > to + 0.5) { flush(); from = left; }
      to = Math.max(to, right);
      at = search(ops.start, timeAt(right), at + 1, list);
    }
  }
  flush();
  for (const [op, left, right] of drawn) {
    const [, , call, result] = parts(op), short = result.startsWith("ok ") ? call + result.slice(2) : call;
    const ink = hollow || colour === colours.faint || colour === colours.fail ? colours.ink : colours.paper;
    label([`${call} → ${result}`, short], left, right, top + height / 2 + 0.5, ink);
  }
}

function frame(op, track, colour) {
  const left = x(ops.start[op]), right = Math.max(x(ops.end[op]), left + 3);
  pen.strokeStyle = colour;
  pen.lineWidth = 2.5;
  pen.strokeRect(left - 1, track.top + 1 + lanes.of[op] * track.laneHeight, right - left + 1, Math.max(4, track.laneHeight - 2));
  pen.lineWidth = 1;
}

// ---------------------------------------------------------------------------------------------------------- pointing

/** Returns the operation at a place of the canvas, or -1. */
function operationAt(left, top) {
  const track = tracks.at(-1), lane = Math.floor((top - track.top - 2) / track.laneHeight);
  if (left < LEFT || lane < 0 || lane >= lanes.count) return -1;
  const time = timeAt(left), near = 3 * (view.to - view.from) / (width - LEFT);
  let best = -1, distance = near;
  for (const list of lanes.groups.slice(lane * 4, lane * 4 + 4)) {
    for (let at = search(ops.start, time + near, 0, list) - 1, tried = 0; at >= 0 && tried < 50; at--, tried++) {
      const away = Math.max(ops.start[list[at]] - time, time - ops.end[list[at]], 0);
      if (away < distance || (away === 0 && best < 0)) { best = list[at]; distance = away; }
      if (away === 0) break;
    }
  }
  return best;
}

function describe(op) {
  const [process, node, call, result] = parts(op), took = ops.took[op];
  const end = took === NONE ? "no completion was recorded" : `${STATUS[ops.status[op]]} after ${duration(took * meta.tick * 1e6)}`;
  const when = meta.timeless ? "" : `at ${ops.start[op].toFixed(6)} s, ${end}\n`;
  return `${process}${node ? " → " + node : ""}${node && meta.retry ? " first" : ""}  ${call}\n${result}\n${when}event ${ops.event[op]}${took === NONE ? "" : " to " + ops.completion[op]}`;
}

function pointAt(event) {
  const left = event.offsetX, top = event.offsetY, tip = $("tip");
  const track = tracks.find((one) => top >= one.top && top < one.top + one.height);
  const op = operationAt(left, top), time = timeAt(left);
  let text = op >= 0 ? describe(op) : "";
  if (track?.faults) {
    const near = 4 * (view.to - view.from) / width;
    const found = track.faults.filter((fault) => fault.from - near <= time && time <= Math.max(fault.to ?? meta.end, fault.from + near));
    text = found.map((fault) => `${fault.fault}\n${fault.result}: ${fault.evidence}`).join("\n\n");
  }
  if (track?.rows) {
    const node = meta.nodes[Math.floor((top - track.top - 2) / NODE_ROW)], near = 4 * (view.to - view.from) / width;
    const lines = meta.logs.slice(logsFrom(time - near), logsFrom(time + near)).filter((line) => line[1] === node);
    text = [...bodiesAt(node, time, near), ...lines.slice(0, 8).map((line) => line[2])].join("\n");
  }
  tip.hidden = !text;
  tip.textContent = text.length > 1500 ? text.slice(0, 1500) + " …" : text;
  tip.style.left = `${Math.max(4, Math.min(event.clientX + 14, innerWidth - tip.offsetWidth - 8))}px`;
  tip.style.top = `${event.clientY + 18 + tip.offsetHeight > innerHeight ? event.clientY - tip.offsetHeight - 12 : event.clientY + 18}px`;
}

/** Selects an operation everywhere: on the time axis, in pictures, in tables and in the address. */
function select(op, move = true) {
  selected = op;
  const numbers = op < 0 ? [] : [ops.event[op], ops.took[op] === NONE ? -1 : ops.completion[op]].map(String);
  for (const element of document.querySelectorAll("[data-event]")) element.classList.toggle("selected", numbers.includes(element.dataset.event));
  if (op >= 0) {
    history.replaceState(null, "", `#event=${ops.event[op]}`);
    if (move && (ops.start[op] < view.from || ops.end[op] > view.to)) {
      const span = Math.min(view.to - view.from, Math.max(0.2, (ops.end[op] - ops.start[op]) * 8));
      show(ops.start[op] - span / 2, ops.start[op] + span / 2);
    }
  }
  details();
  redraw();
}

function details() {
  const place = $("details");
  place.hidden = selected < 0;
  if (selected < 0) return;
  const key = ops.key[selected];
  place.replaceChildren(
    make("div", { class: "events", style: "white-space: pre-wrap" }, describe(selected)),
    make("div", { class: "row" },
      make("button", { onclick: () => step(-1) }, "← previous of this client"), make("button", { onclick: () => step(1) }, "next →"),
      key === NONE ? null : make("button", { onclick: () => filter((op) => ops.key[op] === key, "on the same object") }, "only this object"),
      make("button", { onclick: () => select(-1) }, "close")));
}

function step(by) {
  const lane = lanes.of[selected];
  for (let op = selected + by; op >= 0 && op < ops.count; op += by) if (lanes.of[op] === lane) return select(op);
}

const byEvent = (number) => {
  const at = search(ops.event, number + 1) - 1;
  if (at >= 0 && ops.event[at] === number) return at;
  // The number of a completion.
  for (let op = at; op >= 0 && op > at - 100000; op--) if (ops.completion[op] === number && ops.took[op] !== NONE) return op;
  return -1;
};

// ---------------------------------------------------------------------------------------------------------- search

let matches = null;

function filter(test, what) {
  matches = null;
  let found = 0;
  if (test) {
    matches = new Uint8Array(ops.count);
    for (let op = 0; op < ops.count; op++) if (test(op)) { matches[op] = 1; found++; }
  }
  group(matches);
  $("found").textContent = test ? `${found.toLocaleString("en")} operations ${what}` : "";
  redraw();
}

/** Returns the test for a search: all words must occur. `#12` is an event. */
function find(text) {
  const tests = text.trim().split(/\s+/).filter(Boolean).map((word) => {
    if (/^#\d+$/.test(word)) { const op = byEvent(+word.slice(1)); return (other) => other === op; }
    const found = new Uint8Array(ops.count), escaped = word.replace(/[.*+?^${}()|[\]\\]/g, "\\$&");
    const pattern = new RegExp(`(?<![\\p{L}\\p{N}_.-])${escaped}(?![\\p{L}\\p{N}_])`, "giu");
    for (let match; (match = pattern.exec(ops.text)); ) {
      const op = search(ops.breaks, match.index + 1) - 1;
      found[op] = 1;
      pattern.lastIndex = Math.max(ops.breaks[op + 1], match.index + 1);
    }
    return (op) => found[op];
  });
  return tests.length ? (op) => tests.every((test) => test(op)) : null;
}

function next(by) {
  const from = selected < 0 ? search(ops.start, view.from) - (by > 0 ? 1 : 0) : selected;
  for (let op = from + by; op >= 0 && op < ops.count; op += by) if (matches?.[op]) return select(op);
}

// ---------------------------------------------------------------------------------------------------------- text

function copyButton(name, text) {
  const copy = (event) => navigator.clipboard?.writeText(text()).then(() => { event.target.textContent = "copied"; });
  return make("button", { onclick: copy }, name);
}

/** Returns a text as a block of code, with a fence that is longer than any in the text. */
function fenced(text) {
  const longest = (text.match(/`+/g) ?? []).reduce((most, run) => Math.max(most, run.length), 2);
  const fence = "`".repeat(longest + 1);
  return `${fence}text\n${text.trimEnd()}\n${fence}`;
}

/** Returns a text in which nothing is taken for Markdown, HTML or a mention. */
const literal = (text) => text.replace(/[\\`*_[\]<>&#|~@$!]/g, "\\$&").replace(/\s+/g, " ");

/** Returns the verdict, the first anomaly and the way to repeat it, for an issue tracker. */
function markdown() {
  const [anomaly] = meta.anomalies, { scenario } = meta;
  const parts = [`## ${meta.verdict.toUpperCase()}: ${literal(meta.title)}`, literal(meta.facts.map((fact) => fact.join(" ")).join(" · "))];
  if (anomaly) {
    parts.push(`### ${literal(headingOf(anomaly))}`, anomaly.rule && literal(anomaly.rule));
    parts.push(anomaly.story.includes("\n    ") ? fenced(anomaly.story) : literal(anomaly.story));
    const { label, sentence, certainty } = anomaly.cause ?? {};
    parts.push(label && `**${label === "cause" ? "Cause" : "Nearby"}:** ${literal(`${sentence} ${certainty}`)}`);
    parts.push(scenario?.mistake && `**Likely mistake:** ${literal(scenario.mistake)}.`, anomaly.sequence && fenced(anomaly.sequence.text));
  }
  parts.push("### To repeat it");
  if (scenario) parts.push(`Save this as \`${scenario.name}\`:`, fenced(scenario.file));
  parts.push(fenced(meta.reproduce));
  return parts.filter(Boolean).join("\n\n") + "\n";
}

const headingOf = (anomaly) => anomaly.name + (anomaly.key ? ` on ${anomaly.key}` : "");

/** Returns the steps of the scenario with what each has seen, and its file. */
function scenarioSteps() {
  if (!meta.scenario) return "";
  const { title, name, file, steps } = meta.scenario;
  const row = ({ line, text, at, seen, mark }) => make("tr", { class: mark ?? (at === null && "soft") },
    make("td", { class: "number soft" }, String(line)), make("td", { class: "step" }, text),
    make("td", { class: "number" }, at === null ? "" : `${at.toFixed(3)} s`),
    make("td", {}, mark && make("b", {}, { violated: "violated: ", stuck: "did not come about: ", involved: "in the anomaly: " }[mark]), seen));
  const address = URL.createObjectURL(new Blob([file], { type: "text/plain" }));
  return make("section", { id: "scenario" }, make("h3", {}, title ? `The scenario: ${title}` : "The scenario"),
    make("div", { class: "scroll" }, make("table", {}, steps.map(row))),
    make("p", {}, make("a", { href: address, download: name }, `Save ${name}`), " to repeat the run with the command above."));
}

function header() {
  const command = meta.reproduce && make("div", { class: "command" }, make("code", {}, meta.reproduce),
    make("span", { class: "row" }, copyButton("copy", () => meta.reproduce), copyButton("copy the report as Markdown", markdown)));
  return make("header", {}, make("span", { class: `verdict ${meta.verdict}` }, meta.verdict.toUpperCase()), make("h1", {}, meta.title),
    make("p", { class: "soft" }, meta.facts.map(([name, value]) => `${name} ${value}`).join(" · ")), command,
    meta.notes.map((note) => make("p", {}, note)));
}

/** Returns the table of what the nodes of an anomaly were doing. Columns without content are left out. */
function nodeStates({ nodes, period }) {
  const columns = Object.entries({ role: "role", term: "term", faults: "active faults", log: "last log lines" })
    .filter(([field]) => nodes.some((state) => state[field].length) || (field === "faults" && meta.faults.length));
  if (!nodes.length || !columns.length) return "";
  const cell = (state, field) => make("td", { class: field },
    (field === "faults" && !state.faults.length ? ["none"] : [state[field]].flat()).map((text) => make("div", {}, text)));
  const when = period[0] === period[1] ? `at ${period[0]}` : `from ${period[0]} to ${period[1]}`;
  return make("div", { id: "nodes" }, make("h3", {}, `The nodes involved, ${when}`), make("div", { class: "scroll" }, make("table", {},
    make("tr", {}, make("th", {}, "node"), columns.map(([, name]) => make("th", {}, name))),
    nodes.map((state) => make("tr", {}, make("td", {}, nameOf(state.node)), columns.map(([field]) => cell(state, field)))))));
}

/** Returns the sentence about the faults that have led to such an anomaly only in another way. */
function sufficientFaults({ elsewhere }) {
  return make("p", { id: "needed" }, make("b", {}, "Sufficient faults: "), `${elsewhere.join("; ")}. `,
    make("span", { class: "soft" }, "With only these, the anomaly occurs at another time or on other nodes, so this run may have had another cause."));
}

/** Returns the sentence about the faults and the leaders before an anomaly. */
function causeInWords({ label, sentence, certainty }) {
  return make("p", { id: "words", class: "finding" }, make("b", {}, label === "cause" ? "Cause: " : "Nearby: "), sentence, " ", make("span", { class: "soft" }, certainty));
}

/** Returns the panics in the logs. The nearest is open if it may explain the verdict. */
function panics() {
  const { shown, more, are_telling } = meta.panics;
  return make("div", { id: "panics" }, shown.map(({ heading, lines }, number) => make("details", { open: number === 0 && are_telling },
    make("summary", {}, heading), make("pre", {}, lines.join("\n")))), more ? make("p", { class: "soft" }, `${more} more are in nodes/*/node.log.`) : null);
}

/** Returns the merged logs around an anomaly, with its events and faults between the lines. */
function mergedLogs(rows) {
  const time = (seconds) => make("td", { class: "number" }, `${seconds.toFixed(3)} s`);
  const row = (shown) => {
    if (shown.row === "gap") return make("tr", { class: "soft" }, make("td"), make("td"), make("td", {}, `${shown.count} lines before the next event are left out`));
    if (shown.row === "mark") return make("tr", { class: "mark" }, time(shown.time), make("td"), make("td", {}, shown.text));
    const folded = shown.count > 1 ? make("span", { class: "soft" }, ` (the last of ${shown.count} like it since ${shown.since.toFixed(3)} s)`) : null;
    return make("tr", { class: shown.is_panic && "panic" }, time(shown.time), make("td", {}, nameOf(shown.node)), make("td", {}, shown.text, folded));
  };
  return make("div", { id: "merged" }, make("h3", {}, "The logs around it"), make("div", { class: "scroll" }, make("table", {}, rows.map(row))));
}

function sequence({ html, text, omitted }) {
  const picture = make("div", {});
  picture.innerHTML = html; // Drawn by Tribunal, with all text escaped.
  const note = ["Only what concerns this anomaly is drawn, without retries.", ...omitted.map((what) => `Not shown: ${what}.`)].join(" ");
  return make("div", { id: "sequence" }, picture, make("details", {}, make("summary", { class: "soft" }, `${note} As text:`), make("pre", {}, text)));
}

/** Returns the table of what has happened around the first anomaly of a kind. */
function course({ spans, moments, others, runs }) {
  const row = ({ time, text, evidence, log }) => make("tr", {}, make("td", { class: "number" }, `${(time / 1e9).toFixed(3)} s`),
    make("td", {}, evidence === null ? text : make("b", {}, text), evidence ? make("div", {}, evidence) : null,
      log.map((line) => make("div", { class: "events soft" }, line))));
  return make("div", { id: "course" }, spans ? make("p", {}, spans, " One of them:") : null, make("table", {}, moments.map(row)),
    runs === null && others ? make("p", { class: "soft" }, `${others} more came in this period. "tribunal shrink" shows which faults are needed.`) : null);
}

function anomalies() {
  const place = make("section", { id: "anomaly", "aria-live": "polite" });
  // Anomalies of one kind share a button.
  const kinds = [...new Set(meta.anomalies.map((anomaly) => anomaly.name))];
  const of = (kind) => meta.anomalies.flatMap((anomaly, number) => (anomaly.name === kind ? [number] : []));
  const open = (number) => {
    const anomaly = meta.anomalies[number], same = of(anomaly.name), at = same.indexOf(number);
    [marked, moment] = [anomaly.ops, anomaly.at];
    const cells = ([event, time, client, what, result]) => [make("td", { class: "number" }, String(event)),
      meta.timeless ? null : make("td", { class: "number" }, time), make("td", {}, client), make("td", {}, what), make("td", {}, result)];
    const events = anomaly.events.map((row) => make("tr", { "data-event": row[0], tabindex: 0, onclick: () => select(byEvent(row[0])),
      onkeydown: (press) => press.key === "Enter" && select(byEvent(row[0])) }, cells(row)));
    const picture = make("div", { class: "picture", title: "Click beside the operations to switch between the full size and that of the window" });
    picture.innerHTML = anomaly.svg; // Drawn by Tribunal, with all text escaped.
    picture.addEventListener("click", (event) => {
      const shape = event.target.closest("[data-event]");
      if (shape) select(byEvent(+shape.dataset.event)); else picture.classList.toggle("enlarged");
    });
    const story = make(anomaly.story.includes("\n    ") ? "pre" : "p", { class: "story" }, anomaly.story);
    const table = events.length ? make("div", { class: "scroll" }, make("table", { class: "events" },
      make("tr", {}, ["event", meta.timeless ? null : "time", "client", "operation", "result"].filter(Boolean).map((name) =>
        make("th", { class: ["event", "time"].includes(name) && "number" }, name))), events)) : "";
    const steps = [anomaly.svg && anomaly.sequence ? picture : "", anomaly.course?.moments.length ? course(anomaly.course) : "", table,
      anomaly.more ? make("p", { class: "soft" }, `and ${anomaly.more.toLocaleString("en")} more`) : "", nodeStates(anomaly)];
    // The steps repeat the sentence and the first picture, so they are open only if these are missing.
    const isTold = Boolean(anomaly.svg && (anomaly.cause || anomaly.sequence || anomaly.logs.length));
    place.replaceChildren(
      make("h2", {}, headingOf(anomaly), [anomaly.name, "the command succeeds"].includes(anomaly.checker) ? null : make("span", { class: "soft" }, ` found by the checker ${anomaly.checker}`)),
      same.length < 2 ? "" : make("div", { class: "row" }, make("button", { onclick: () => open(same[(at + same.length - 1) % same.length]) }, "←"),
        make("span", {}, `example ${at + 1} of ${same.length}`), make("button", { onclick: () => open(same[(at + 1) % same.length]) }, "→")),
      anomaly.cause ? causeInWords(anomaly.cause) : "", anomaly.course?.elsewhere ? sufficientFaults(anomaly.course) : "",
      anomaly.rule ? make("p", { class: "rule" }, anomaly.rule) : "", story,
      number === 0 && meta.scenario?.mistake ? make("p", { id: "mistake" }, make("b", {}, "Likely mistake: "), `${meta.scenario.mistake}.`) : "",
      scenarioSteps(), meta.panics.are_telling ? panics() : "",
      anomaly.sequence ? sequence(anomaly.sequence) : "", anomaly.logs.length ? mergedLogs(anomaly.logs) : "", anomaly.svg && !anomaly.sequence ? picture : "",
      meta.panics.are_telling || !meta.panics.shown.length ? "" : make("details", {}, make("summary", {}, "Exceptions that the nodes have logged"), panics()),
      steps.some(Boolean) ? make("details", { id: "steps", open: !isTold }, make("summary", {}, "Operations, faults and nodes in detail"), steps) : "");
    // The last lines are the nearest to the wrong result.
    const logs = document.querySelector("#merged .scroll");
    if (logs) logs.scrollTop = logs.scrollHeight;
    const step = document.querySelector("#scenario :is(.violated, .involved)");
    if (step) step.closest(".scroll").scrollTop = step.offsetTop - 120;
    for (const tab of document.querySelectorAll("[role=tab]")) tab.setAttribute("aria-selected", tab.dataset.kind === anomaly.name);
    toAnomaly();
  };
  const tabs = kinds.length < 2 ? "" : make("div", { class: "row", role: "tablist" }, kinds.map((kind) =>
    make("button", { role: "tab", "data-kind": kind, onclick: () => open(of(kind)[0]) }, of(kind).length > 1 ? `${kind} × ${of(kind).length}` : kind)));
  const more = meta.more ? make("p", { class: "soft" }, `${meta.more} more anomalies are in verdict.json.`) : "";
  return { element: make("div", {}, tabs, place, meta.anomalies.length ? null : [scenarioSteps(), panics()], more, cause()), open };
}

/** Returns the section on the moment at which the anomaly became likely, if `replay --cause` has searched for it. */
function cause() {
  if (!meta.cause) return null;
  const { text, svg, jump } = meta.cause, picture = make("div", { class: "chance" });
  picture.innerHTML = svg; // Drawn by Tribunal from numbers alone.
  const zoom = () => show(jump[0] - 0.05, jump[1] + 0.05);
  return make("section", { id: "cause" }, make("h2", {}, "When it became likely"),
    make("p", {}, text, " ", jump && make("button", { onclick: zoom }, "Show this moment")), picture);
}

function toAnomaly() {
  // Some anomalies are events of nodes, which no operation shows.
  if (!marked.length) return moment === null ? show(meta.begin, meta.end) : show(moment - 0.25, moment + 0.25);
  let from = Infinity, to = 0;
  for (const op of marked) { from = Math.min(from, ops.start[op]); to = Math.max(to, ops.took[op] === NONE ? ops.start[op] : ops.end[op]); }
  const margin = Math.max((to - from) * 0.25, 0.01);
  show(from - margin, to + margin);
}

function timeline() {
  canvas = make("canvas", { tabindex: 0, role: "img", "aria-label": "Operations, faults and nodes on a time axis. Arrow keys move, plus and minus zoom." });
  pen = canvas.getContext("2d", { alpha: false });
  const field = make("input", { type: "search", placeholder: "k27, p56, n2, a value, #event", "aria-label": "Search operations" });
  let typing;
  field.addEventListener("input", () => { clearTimeout(typing); typing = setTimeout(() => filter(find(field.value), "match"), 150); });
  field.addEventListener("keydown", (event) => event.key === "Enter" && next(event.shiftKey ? -1 : 1));
  const arrows = make("button", { id: "arrows", "aria-pressed": String(Boolean(meta.bodies?.[1].length)), onclick: ({ target }) => {
    target.setAttribute("aria-pressed", target.getAttribute("aria-pressed") !== "true"); redraw(); } }, "messages");
  pointer();
  const sample = (style, text) => make("span", {}, make("i", { style }), text);
  return make("section", {}, make("h2", {}, "Timeline"),
    make("p", { class: "soft legend" }, sample("background: #4477aa", "ok"), sample("background: #a8adb3; height: 5px", "fail"),
      sample("border-color: #c98a00", "unknown"), sample("border: 2px solid #cc3311", "in the anomaly"), meta.leaders.length ? sample("background: var(--leading)", meta.leader) : null),
    make("div", { class: "row" }, field, make("button", { onclick: () => next(-1) }, "↑"), make("button", { onclick: () => next(1) }, "↓"), make("span", { id: "found", class: "soft" }),
      make("button", { onclick: () => zoom(0.5) }, "zoom in"), make("button", { onclick: () => zoom(2) }, "zoom out"), make("button", { onclick: () => show(meta.begin, meta.end) }, "all"),
      meta.anomalies.length ? make("button", { onclick: toAnomaly }, "anomaly") : null, meta.messages ? arrows : null,
      make("span", { class: "soft" }, "drag to move, Ctrl + wheel to zoom, click an operation")),
    make("div", { class: "frame" }, canvas), make("div", { id: "details", hidden: true }));
}

function pointer() {
  let held = null;
  canvas.addEventListener("pointerdown", (event) => { held = { at: event.offsetX, from: view.from, to: view.to, moved: false }; canvas.setPointerCapture(event.pointerId); });
  canvas.addEventListener("pointermove", (event) => {
    if (!held) return pointAt(event);
    const moved = event.offsetX - held.at;
    held.moved ||= Math.abs(moved) > 3;
    const by = (moved / (width - LEFT)) * (held.to - held.from);
    if (held.moved) { $("tip").hidden = true; show(held.from - by, held.to - by); }
  });
  canvas.addEventListener("pointerup", (event) => { if (held && !held.moved) select(operationAt(event.offsetX, event.offsetY), false); held = null; });
  canvas.addEventListener("pointerleave", () => { $("tip").hidden = true; });
  canvas.addEventListener("dblclick", (event) => zoom(0.4, timeAt(event.offsetX)));
  canvas.addEventListener("wheel", (event) => {
    if (event.ctrlKey || event.metaKey) zoom(1.0015 ** event.deltaY, timeAt(event.offsetX));
    else if (event.shiftKey || Math.abs(event.deltaX) > Math.abs(event.deltaY)) pan((event.deltaX || event.deltaY) / 1000);
    else return;
    event.preventDefault();
  }, { passive: false });
  canvas.addEventListener("keydown", (event) => {
    const keys = { ArrowLeft: () => pan(-0.2), ArrowRight: () => pan(0.2), "+": () => zoom(0.5), "=": () => zoom(0.5), "-": () => zoom(2),
      Home: () => show(meta.begin, meta.end), a: toAnomaly, Escape: () => select(-1) };
    if (!keys[event.key] || event.ctrlKey || event.metaKey) return;
    keys[event.key]();
    event.preventDefault();
  });
}

function tables() {
  const promises = make("div", { id: "promises" });
  // Tribunal has escaped all texts of this table.
  promises.innerHTML = meta.promises;
  const measures = meta.measures.length && make("details", {}, make("summary", {}, "What the checkers have measured"), make("table", {},
    meta.measures.map(([checker, values]) => make("tr", {}, make("td", {}, checker), make("td", {}, values.map(([name, value]) => `${name}: ${value}`).join(" · "))))));
  const faults = meta.faults.length && make("details", {}, make("summary", {}, `${meta.faults.length} faults with their evidence`), make("div", { class: "scroll" },
    make("table", {}, make("tr", {}, ["time", "fault", "result", "evidence"].map((name) => make("th", {}, name))), meta.faults.map((fault) =>
      make("tr", { tabindex: 0, onclick: () => show(fault.from - 0.5, (fault.to ?? fault.from) + 0.5) }, make("td", { class: "number" }, `${fault.from.toFixed(3)} s`),
        make("td", {}, fault.fault), make("td", {}, fault.result), make("td", {}, fault.evidence))))));
  const logs = meta.logs.length && make("div", {}, make("h2", {}, "Logs of the nodes"), make("p", { class: "soft", id: "lines" }),
    make("div", { class: "scroll" }, make("table", { class: "events", id: "logs" })), make("p", { class: "soft" }, meta.exact_logs ? "Each line has the time of its write." : "Times are those of the nodes' own clocks."));
  return make("section", {}, logs || "", make("h2", {}, "Promises"), promises, measures || "", faults ? make("h2", {}, "Faults") : "", faults || "", hits(), traffic());
}

/** Returns the table of the requests that faults have hit, if there are any. */
function hits() {
  if (!meta.hits.length) return "";
  const rows = meta.hits.map((it) => make("tr", { tabindex: 0, onclick: () => show(it.until - 5, it.until + 0.5) },
    make("td", { class: "number" }, `${it.until.toFixed(3)} s`), make("td", {}, it.caller === null ? "clients" : nameOf(it.caller)),
    make("td", {}, `${nameOf(it.server)}:${it.port}`), make("td", { class: "number" }, String(it.count)), make("td", {}, it.request)));
  const head = make("tr", {}, ["repaired at", "from", "to", "hits", "request"].map((name) => make("th", {}, name)));
  return make("details", { id: "hits" }, make("summary", {}, "The requests that faults have hit"), make("div", { class: "scroll" }, make("table", {}, head, rows)));
}

/** Returns the table of the connections and bytes between the nodes, if they were observed. */
function traffic() {
  if (!meta.traffic.length) return "";
  const end = (node) => (node === null ? "clients" : nameOf(node));
  const count = (number) => make("td", { class: "number" }, number.toLocaleString("en"));
  const rows = meta.traffic.map((it) => make("tr", {}, make("td", {}, end(it.caller)), make("td", {}, `${end(it.server)}:${it.port}`),
    [it.connects, it.resets, it.bytes, it.bytes_back].map(count)));
  const head = make("tr", {}, ["from", "to", "connects", "resets", "bytes sent", "bytes returned"].map((name) => make("th", {}, name)));
  return make("div", { id: "traffic" }, make("h2", {}, "Connections"), make("div", { class: "scroll" }, make("table", {}, head, rows)),
    make("p", { class: "soft" }, "What was lost and sent again counts each time."));
}

function openAddress() {
  const event = /event=(\d+)/.exec(location.hash);
  if (event && byEvent(+event[1]) >= 0) {
    select(byEvent(+event[1]));
    canvas.scrollIntoView({ block: "center" });
  }
}

async function start() {
  await unpack();
  assignLanes();
  group(null);
  const found = anomalies();
  $("page").replaceChildren(header(), found.element, timeline(), tables());
  layout();
  if (meta.anomalies.length) found.open(0); else show(meta.begin, meta.end);
  openAddress();
  const renew = () => { layout(); draw(); };
  addEventListener("resize", renew);
  addEventListener("hashchange", openAddress);
  dark.addEventListener("change", () => { colours = dark.matches ? DARK : LIGHT; redraw(); });
  addEventListener("beforeprint", () => { colours = LIGHT; renew(); });
  addEventListener("afterprint", () => { colours = dark.matches ? DARK : LIGHT; renew(); });
  // For tests: draws at once and returns the milliseconds that it took.
  window.report = { markdown, bodiesAt, show, select, find, filter, view, meta, ops, timed: () => { const begun = performance.now(); draw(); return performance.now() - begun; } };
}

start().catch((error) => { $("page").replaceChildren(make("p", {}, `This page cannot be shown: ${error}. It needs a browser of 2023 or later.`)); });
