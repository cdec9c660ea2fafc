// The store's HTTP API (docs/http-api.md). Keys and values are byte strings (bytes.js).
// Revisions stay below 2^53, so they are exact numbers as long as no bit operator touches them.

import { fromMember, percentEncode, toArray } from "./bytes.js";

const ROOT = new URL("../v1/", import.meta.url); // relative, because a proxy may add a prefix to all paths
const TIMEOUT_MS = 30_000;
const SILENCE_MS = 20_000; // a watch sends a line every 5 s

/** A failed request. `kind` is the name of a problem (docs/reference/errors.md), "unreachable", or "foreign" (a proxy's). */
export class Problem extends Error {
  constructor(kind, title, detail) {
    super(detail);
    Object.assign(this, { kind, title, detail });
  }
}

const parseProblem = ({ type, title, detail }) => new Problem(type.split("/").pop(), title, detail);
const unreachable = () => new Problem("unreachable", "The store does not answer", "Check the connection.");

const parseVersion = ({ version, lease, time, user, ...item }) => ({
  value: fromMember(item, "value"),
  ...{ version, lease, time, user },
});
// A browser repeats a request if its connection closes, and the repetition would fail its own condition.
const createIdempotencyKey = () => crypto.getRandomValues(new Uint32Array(4)).join("-");
const parseRange = (range) => ({ start: fromMember(range, "start"), end: fromMember(range, "end") });

/** Return whether one of the `read` or `write` ranges of a caller contains `key`. */
export const covers = (ranges, key) =>
  ranges.some(({ start, end }) => start <= key && (end === undefined || key < end));

/** Return whether one of the ranges contains all keys that begin with `folder`, which ends with a slash. */
export const coversPrefix = (ranges, folder) =>
  ranges.some(({ start, end }) => start <= folder && (end === undefined || `${folder.slice(0, -1)}0` <= end));

/** Return a name and a password in the form that `Api` takes in place of a token. */
export const basic = (name, password) =>
  `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${name}:${password}`)))}`;
export const isBasic = (token) => /^Basic [!-~]+$/.test(token);

export class Api {
  #token;
  #onUnauthenticated;
  #writeToken = null; // reads that carry it include our own writes, at any replica
  #credentials = "omit"; // otherwise a 401 makes the browser ask for a password

  constructor(token, onUnauthenticated) {
    this.#token = token;
    this.#onUnauthenticated = onUnauthenticated;
  }

  /** Return the caller: `{user, read, write, monitor, writeMode, store}`. */
  async whoami(signal) {
    const caller = await this.#getJson("whoami", {}, signal).catch((error) => {
      if (this.#credentials !== "omit" || !["foreign", "unreachable"].includes(error.kind)) throw error;
      this.#credentials = "same-origin"; // a proxy may want its cookie or a client certificate
      return this.#getJson("whoami", {}, signal).catch((again) => {
        if (again.kind !== "unauthenticated") this.#credentials = "omit";
        throw again;
      });
    });
    return { ...caller, read: caller.read.map(parseRange), write: caller.write.map(parseRange) };
  }

  status(signal) {
    return this.#getJson("status", {}, signal);
  }

  /** Return `{ttl, remainingSeconds}`. */
  describeLease(id, signal) {
    return this.#getJson(`leases/${id}`, {}, signal);
  }

  /** Return a page of `/v1/keys`. Each item has either `key` or `prefix`. */
  async listTree(query, signal) {
    const page = await this.#getJson("keys", query, signal);
    const parse = (item) => ({ ...item, key: fromMember(item, "key"), prefix: fromMember(item, "prefix") });
    return { ...page, items: page.items.map(parse) };
  }

  /** Return `{revision, current}`. `current` is `{value, version, lease, time, user}`, or null for a missing key. */
  async read(key, signal) {
    const { revision, items } = await this.#getJson("kv", { start: key, end: `${key}\0` }, signal);
    return { revision, current: items.length ? parseVersion(items[0]) : null };
  }

  /**
   * Write `value`, or delete the key if it is null. Return the revision of the write; null if its condition fails.
   *
   * `ifVersion` is the version that the key must have, null if it must not exist, and undefined for no condition.
   */
  async write(key, value, { ifVersion, lease }) {
    if (key === "." || key === "..") {
      throw new Problem("key-invalid", "A browser can't write this key", "It is a special part of a URL. Use slkv.");
    }
    const headers = {};
    if (ifVersion !== undefined) {
      headers[ifVersion === null ? "If-None-Match" : "If-Match"] = ifVersion === null ? "*" : `"${ifVersion}"`;
      headers["Idempotency-Key"] = createIdempotencyKey();
    }
    const request = value === null ? { method: "DELETE" } : { method: "PUT", body: toArray(value) };
    try {
      const response = await this.#sendWrite(`kv/${percentEncode(key)}`, { lease }, { ...request, headers });
      return Number(response.headers.get("ETag").match(/\d+/)[0]);
    } catch (problem) {
      if (problem.kind === "precondition-failed") return null;
      throw problem;
    }
  }

  /** Delete the keys in one transaction. Return `{deleted, revision}`. */
  deleteAll(keys) {
    const operations = keys.map((key) => ({ deleteBase64: btoa(key) }));
    return this.#delete(operations, keys.length);
  }

  /** Delete the `count` keys that begin with `prefix` in one transaction. Return `{deleted, revision}`. */
  deletePrefix(prefix, count) {
    return this.#delete([{ deleteBase64: btoa(prefix), prefix: true }], count);
  }

  /**
   * Yield the lines of a watch, each with its `size` in characters. It ends only by an error, or by leaving the loop.
   *
   * Each event is `{key, current, previous}`, with null for a key that does not exist.
   */
  watch(query, signal) {
    return this.#readLines("watch", query, signal);
  }

  /** Yield the lines of a scan of the log, in the form of `watch`. The last line has `complete`. */
  readChanges(query, signal) {
    return this.#readLines("changes", query, signal);
  }

  async *#readLines(path, query, signal) {
    const stop = new AbortController();
    let silence = setTimeout(() => stop.abort(), SILENCE_MS);
    try {
      const headers = { "SLKV-Resumes": "true" };
      const response = await this.#send(path, query, { headers, signal: AbortSignal.any([signal, stop.signal]) });
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
      for (let rest = ""; ;) {
        const { value: text } = await reader.read().catch(() => ({}));
        if (text === undefined) throw unreachable();
        clearTimeout(silence);
        silence = setTimeout(() => stop.abort(), SILENCE_MS);
        const lines = text.split("\n");
        lines[0] = rest + lines[0];
        rest = lines.pop();
        for (const line of lines) yield this.#parseLine(line);
      }
    } finally {
      clearTimeout(silence);
      stop.abort();
    }
  }

  #parseLine(text) {
    const line = JSON.parse(text);
    if (line.error) throw this.#note(parseProblem(line.error));
    const events = (line.events ?? []).map((event) => ({
      key: fromMember(event, "key"),
      current: event.type === "put" ? parseVersion(event) : null,
      previous: event.previous ? parseVersion(event.previous) : null,
    }));
    return { ...line, events, size: text.length };
  }

  /** Return `{deleted, revision}`. The answer to a repetition has no counts, so `expected` stands in for them. */
  async #delete(operations, expected) {
    const headers = { "Idempotency-Key": createIdempotencyKey() };
    const response = await this.#sendWrite(
      "txn",
      {},
      { method: "POST", headers, body: JSON.stringify({ then: operations }) },
    );
    const { revision, results } = await response.json();
    return { revision, deleted: results.length ? results.reduce((sum, { deleted }) => sum + deleted, 0) : expected };
  }

  #sendWrite(path, query, request) {
    return this.#send(path, query, { ...request, signal: AbortSignal.timeout(TIMEOUT_MS) }).catch((problem) => {
      if (!["foreign", "unreachable"].includes(problem.kind)) throw problem;
      throw new Problem("outcome-unknown", "It is unknown whether the write happened", `${problem.title}.`);
    });
  }

  async #getJson(path, query, signal) {
    const limited = AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), ...(signal ? [signal] : [])]);
    const response = await this.#send(path, query, { signal: limited });
    return response.json().catch(() => Promise.reject(unreachable()));
  }

  async #send(path, query, request) {
    const given = Object.entries(query).filter(([, value]) => value !== undefined);
    const url = new URL(path, ROOT);
    url.search = given.map(([name, value]) => `${name}=${percentEncode(String(value))}`).join("&");
    const headers = { ...request.headers };
    if (this.#token) headers.Authorization = isBasic(this.#token) ? this.#token : `Bearer ${this.#token}`;
    if (this.#writeToken) headers["SLKV-Token"] = this.#writeToken;
    const options = { ...request, headers, credentials: this.#credentials, cache: "no-store", redirect: "error" };
    const response = await fetch(url, options).catch(() => Promise.reject(unreachable()));
    if (request.method && (response.ok || response.status === 412))
      this.#writeToken = response.headers.get("SLKV-Token");
    if (response.ok) return response;
    const problem = await response.json().catch(() => null);
    if (typeof problem?.type === "string") throw this.#note(parseProblem(problem));
    throw new Problem("foreign", `A proxy answered with status ${response.status}`, "Check the way to the store.");
  }

  #note(problem) {
    if (problem.kind === "unauthenticated") this.#onUnauthenticated(problem);
    if (problem.kind === "token-of-another-log") this.#writeToken = null;
    return problem;
  }
}
