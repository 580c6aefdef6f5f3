#!/usr/bin/env node
// JavaScript functions that gdask tasks can call. Add your own to this object. Functions may be async.
// this.signal is aborted when the result is no longer needed.
const functions = {
  add: (a, b) => a + b,
  titles: (pages) => pages.map((page) => /<title>(.*?)<\/title>/.exec(page)?.[1] ?? ""),
};

// The rest of this file implements the program host protocol described in sdk/programhost/CONTRACT.md.
// It uses no npm packages because a program must be a single file.
const net = require("node:net");

const { GDASK_PROGRAM_SOCKET: path, GDASK_PROGRAM_TOKEN: token } = process.env;
if (!path) {
  console.error("This program must be started by a gdask worker. Pass its path to gdask.ProgramFile in your Go program.");
  process.exit(2);
}
delete process.env.GDASK_PROGRAM_SOCKET;
delete process.env.GDASK_PROGRAM_TOKEN;

const now = () => BigInt(Date.now()) * 1000000n; // in nanoseconds

const kept = new Map(); // values retained for later runs, keyed by handle
const running = new Map(); // AbortController for each active run
const cancelled = new Set(); // IDs of cancelled runs, which may not have arrived yet

const control = connect({
  connection: "control", token, version: 1, oldest_version: 1, pid: process.pid, language: "javascript", max_runs: 1,
  functions: Object.keys(functions).map((name) => ({ name, signature: name + "(...)" })),
});

function connect(hello) {
  const socket = net.connect(path);
  let chunks = [], missing = 1;
  socket.on("data", (data) => {
    chunks.push(data);
    if ((missing -= data.length) > 0) return;
    let received = Buffer.concat(chunks), end;
    for (; (end = lengthOf(received)) <= received.length; received = received.subarray(end)) handle(socket, messageOf(received));
    [chunks, missing] = [[received], end === Infinity ? 1 : end - received.length];
  });
  socket.on("error", () => {}); // a "close" event follows
  socket.on("close", () => process.exit(0)); // the worker no longer needs this process
  send(socket, { hello });
  return socket;
}

function handle(socket, message) {
  for (const { run, cause } of message.cancel ?? []) {
    if (cancelled.add(run).size > 1000) cancelled.delete(cancelled.values().next().value);
    running.get(run)?.abort(new Error(cause));
  }
  for (const handle of message.release ?? []) kept.delete(handle);
  if (message.welcome) openMore(message.welcome.connections);
  if (message.connect) openMore(message.connect);
  if (message.get) send(socket, { values: message.get.map((h) => (kept.has(h) ? { value: kept.get(h) } : { error: "no such value" })) });
  if (message.request?.id) send(control, { answer: { id: message.request.id, error: "not supported in JavaScript" } });
  if (message.runs) runAll(socket, message.runs);
  if (message.stop) process.exit(0);
}

function openMore(count) {
  for (let i = 0; i < count; i++) connect({ connection: "work", token });
}

async function runAll(socket, runs) {
  for (const input of runs.flatMap((run) => run.inputs ?? [])) {
    if (input.handle && "value" in input) kept.set(input.handle, input.value);
  }
  const report = (run, result) => send(socket, { results: [{ run: run.id, ...result }] });
  const waiting = [...runs], begin = Date.now();
  const giveBack = () => waiting.splice(0).forEach((run) => report(run, { outcome: "not-begun" })); // another process may be free
  while (waiting.length) {
    const run = waiting.shift();
    const timer = setTimeout(giveBack, 1);
    report(run, cancelled.has(run.id) ? { outcome: "not-begun" } : await call(run));
    clearTimeout(timer);
    if (Date.now() - begin > 1) giveBack();
  }
}

async function call(run) {
  const controller = new AbortController();
  running.set(run.id, controller);
  const timer = run.timeout && setTimeout(() => controller.abort(new Error("timeout")), run.timeout * 1000);
  const start = now();
  try {
    const inputs = new Map((run.inputs ?? []).map((input) => [JSON.stringify(input.key), valueOf(input)]));
    const [name, , ...args] = run.call;
    if (!Object.hasOwn(functions, name)) throw new Error(`unknown function ${name}; available functions: ${Object.keys(functions).join(", ")}`);
    const aborted = new Promise((_, reject) => controller.signal.addEventListener("abort", () => reject(controller.signal.reason)));
    const value = await Promise.race([functions[name].apply(controller, args.map((a) => argument(a, inputs))), aborted]);
    const result = { type: value?.constructor?.name ?? "null", nbytes: encode(value).length, start, stop: now() };
    if (result.nbytes < 4096) return { ...result, value: value ?? null };
    kept.set(run.id, value); // until the worker releases it
    return { ...result, kept: true };
  } catch (error) {
    const late = controller.signal.reason?.message === "timeout";
    const errors = late ? encode({ "context.DeadlineExceeded": Buffer.alloc(0) }) : undefined;
    return { outcome: "failed", failure: { text: String(error?.message ?? error), traceback: String(error?.stack ?? ""), errors }, start, stop: now() };
  } finally {
    clearTimeout(timer);
    running.delete(run.id);
  }
}

function valueOf(input) {
  if ("value" in input) return input.value;
  if (!kept.has(input.handle)) throw new Error(`input ${input.handle} was already released by the worker`);
  return kept.get(input.handle);
}

// argument resolves an encoded call argument to the value passed to the function.
function argument(a, inputs) {
  if (!Array.isArray(a)) return a;
  const [kind, first, ...more] = a;
  const pairs = (list) => Object.fromEntries(list.flatMap((name, i) => (i % 2 ? [] : [[name, argument(list[i + 1], inputs)]])));
  switch (kind) {
    case 0: return first;
    case 1: return inputs.get(JSON.stringify(first));
    case 2: return a.slice(1).map((item) => argument(item, inputs));
    case 3: return pairs(a.slice(1));
    case 4: return { ...first, ...pairs(more) };
  }
  throw new Error("unsupported argument kind: " + kind);
}

// lengthOf returns the length of the first message in b. The result exceeds b.length if the message is incomplete.
function lengthOf(b) {
  if (b.length < 16) return Infinity;
  const count = Number(b.readBigUInt64LE(8));
  if (b.length < 16 + 8 * count) return Infinity;
  return sizes(b, count).reduce((sum, size) => sum + size, 16 + 8 * count);
}

const sizes = (b, count) => Array.from({ length: count }, (_, i) => Number(b.readBigUInt64LE(16 + 8 * i)));

function messageOf(b) {
  const count = Number(b.readBigUInt64LE(8));
  let at = 16 + 8 * count;
  const frames = sizes(b, count).map((size) => b.subarray(at, (at += size)));
  return decode(frames[0], frames);
}

function send(socket, message) {
  const body = encode(message);
  const head = Buffer.alloc(24);
  [16 + body.length, 1, body.length].forEach((n, i) => head.writeBigUInt64LE(BigInt(n), 8 * i));
  socket.write(Buffer.concat([head, body]));
}

const arrays = {
  "[]float64": Float64Array, "[]float32": Float32Array, "[]int8": Int8Array, "[]int16": Int16Array, "[]int32": Int32Array, "[]int64": BigInt64Array,
  "[]int": BigInt64Array, "[]uint16": Uint16Array, "[]uint32": Uint32Array, "[]uint64": BigUint64Array, "[]uint": BigUint64Array,
};

// large decodes a value that was sent in separate frames.
function large(index, frames) {
  const header = decode(frames[index], []);
  const count = header["num-sub-frames"] ?? 1;
  const data = Buffer.concat(frames.slice(index + 1, index + 1 + count)); // copied so that the numbers are aligned
  if (header.serializer !== "gdask") throw new Error("unsupported serializer: " + header.serializer);
  const type = arrays[header.type];
  return type ? Array.from(new type(new Uint8Array(data).buffer), plain) : data;
}

const plain = (n) => (typeof n === "bigint" && Number.isSafeInteger(Number(n)) ? Number(n) : n);

// decode parses a MessagePack value.
function decode(b, frames) {
  let at = 0;
  const number = (name, size) => plain(b["read" + name]((at += size) - size));
  const bytes = (size) => b.subarray(at, (at += size));
  const list = (count) => Array.from({ length: count }, value);
  const map = (count) => {
    const m = {};
    while (count--) m[value()] = value();
    return "__Serialized__" in m ? large(m.__Serialized__, frames) : m;
  };
  const extension = (size) => {
    const type = number("Int8", 1), data = bytes(size);
    if (type !== -1) return data;
    const [seconds, nanoseconds] = size === 4 ? [data.readUInt32BE(), 0] : size === 12 ? [Number(data.readBigInt64BE(4)), data.readUInt32BE()]
      : [Number(data.readBigUInt64BE() & 0x3ffffffffn), data.readUInt32BE() >>> 2];
    return new Date(seconds * 1000 + nanoseconds / 1e6);
  };
  const length = (width) => number(["UInt8", "UInt16BE", "UInt32BE"][width], 1 << width);
  function value() {
    const t = b[at++];
    if (t < 0x80) return t;
    if (t < 0x90) return map(t & 15);
    if (t < 0xa0) return list(t & 15);
    if (t < 0xc0) return bytes(t & 31).toString();
    if (t >= 0xe0) return t - 256;
    if (t >= 0xc4 && t <= 0xc6) return Buffer.from(bytes(length(t - 0xc4)));
    if (t >= 0xc7 && t <= 0xc9) return extension(length(t - 0xc7));
    if (t >= 0xcc && t <= 0xd3) {
      const names = ["UInt8", "UInt16BE", "UInt32BE", "BigUInt64BE", "Int8", "Int16BE", "Int32BE", "BigInt64BE"];
      return number(names[t - 0xcc], 1 << (t & 3));
    }
    if (t >= 0xd4 && t <= 0xd8) return extension(1 << (t - 0xd4));
    if (t >= 0xd9 && t <= 0xdb) return bytes(length(t - 0xd9)).toString();
    switch (t) {
      case 0xc0: return null;
      case 0xc2: return false;
      case 0xc3: return true;
      case 0xca: return number("FloatBE", 4);
      case 0xcb: return number("DoubleBE", 8);
      case 0xdc: return list(length(1));
      case 0xdd: return list(length(2));
      case 0xde: return map(length(1));
      case 0xdf: return map(length(2));
    }
    throw new Error("invalid MessagePack type byte: " + t);
  }
  return value();
}

// encode serializes a value as MessagePack, omitting undefined fields.
function encode(value) {
  const parts = [];
  const number = (type, name, size, n) => {
    const b = Buffer.alloc(1 + size);
    b[0] = type;
    b["write" + name](n, 1);
    parts.push(b);
  };
  const write = (v) => {
    if (v === null || v === undefined) parts.push(Buffer.of(0xc0));
    else if (typeof v === "boolean") parts.push(Buffer.of(v ? 0xc3 : 0xc2));
    else if (typeof v === "bigint" || Number.isSafeInteger(v)) number(v < 0 ? 0xd3 : 0xcf, v < 0 ? "BigInt64BE" : "BigUInt64BE", 8, BigInt(v));
    else if (typeof v === "number") number(0xcb, "DoubleBE", 8, v);
    else if (typeof v === "string") number(0xdb, "UInt32BE", 4, Buffer.byteLength(v)), parts.push(Buffer.from(v));
    else if (v instanceof Uint8Array) number(0xc6, "UInt32BE", 4, v.length), parts.push(v);
    else if (v instanceof Date) {
      const seconds = Math.floor(v / 1000);
      parts.push(Buffer.of(0xc7, 12, 0xff));
      const b = Buffer.alloc(12);
      b.writeUInt32BE((v - seconds * 1000) * 1e6);
      b.writeBigInt64BE(BigInt(seconds), 4);
      parts.push(b);
    } else if (Array.isArray(v) || ArrayBuffer.isView(v)) number(0xdd, "UInt32BE", 4, v.length), v.forEach(write);
    else {
      const fields = Object.entries(v).filter(([, field]) => field !== undefined);
      number(0xdf, "UInt32BE", 4, fields.length);
      for (const [name, field] of fields) write(name), write(field);
    }
  };
  write(value);
  return Buffer.concat(parts);
}
