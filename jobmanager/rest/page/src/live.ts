/**
 * The page gets its data as server-sent events: one GET /live stream watches all paths that the mounted components need.
 * Responses are cached, so that a view can show the last known data while it loads, and while there is no leader.
 */
import { useEffect, useLayoutEffect, useReducer, useState } from "preact/hooks";
import { failOver } from "./failover";
import { asProblem, Problem, problemOf, request } from "./rest";

/** Known is the cached state of a path: the last successful response, and the error of the latest request if that failed. */
export interface Known<T> {
  value?: T;
  problem?: Problem;
}

export interface Connection {
  state: "connecting" | "live" | "paused" | "lost" | "locked";
  since: number;
  text: string;
}

const known = new Map<string, Known<unknown>>();
const wanted = new Map<string, number>();
/** The listeners for changes, by path; "" stands for the connection itself. */
const listeners = new Map<string, Set<() => void>>();
export let connection: Connection = { state: "connecting", since: Date.now(), text: "" };
let stream = new AbortController();
let due = 0;

/** silence is the time in ms without data after which the connection counts as lost. The JobManager sends data each second. */
const silence = 5000;

function tell(path: string): void {
  for (const l of listeners.get(path) ?? []) {
    l();
  }
}

/** useChanges renders a component again when the data of path changes. With null it watches nothing. */
function useChanges(path: string | null): void {
  const [, again] = useReducer((n: number) => n + 1, 0);
  // useEffect would subscribe only after the next paint, and miss a change that arrives before it.
  useLayoutEffect(() => {
    if (path === null) {
      return;
    }
    const all = listeners.get(path) ?? new Set();
    const changed = () => again(undefined);
    listeners.set(path, all.add(changed));
    return () => {
      all.delete(changed);
    };
  }, [path]);
}

function turn(state: Connection["state"], text = ""): void {
  if (connection.state !== state || connection.text !== text) {
    connection = { state, text, since: connection.state === state ? connection.since : Date.now() };
    tell("");
  }
}

/** isPaused reports whether updates are paused. A lost connection or a refused token ends the pause, as the page then shows. */
function isPaused(): boolean {
  return connection.state === "paused";
}

/** restart opens a new stream after a short delay, so that all components can register their paths first. */
export function restart(): void {
  clearTimeout(due);
  due = setTimeout(() => {
    stream.abort();
    stream = new AbortController();
    if (wanted.size > 0) {
      void watch([...wanted.keys()], stream.signal);
    }
  }, 10);
}

/** unlock reconnects after a token has been entered, which brings back the views that need data. */
export function unlock(): void {
  turn("connecting");
}

export function pause(yes: boolean): void {
  turn(yes ? "paused" : "connecting");
  restart();
}

async function watch(paths: string[], signal: AbortSignal): Promise<void> {
  let unanswered = 0; // requests in a row that got no response
  while (!signal.aborted) {
    try {
      await read(paths, signal);
      unanswered = 0;
    } catch (e) {
      if (signal.aborted) {
        return;
      }
      if (e instanceof Problem && e.status === 401) {
        turn("locked", e.message);
        return;
      }
      // A stream also breaks when the leader dies behind a standby or a proxy, which is no reason to leave that one.
      unanswered = e instanceof Problem || connection.state === "live" ? 0 : unanswered + 1;
      turn("lost", asProblem(e).message);
      if (unanswered > 1) {
        failOver(() => connection.state === "lost");
      }
    }
    if (isPaused()) {
      return;
    }
    await new Promise((done) => setTimeout(done, 1000));
  }
}

/** read consumes events until the stream ends. While the page is paused, it stops once each path has a response. */
async function read(paths: string[], signal: AbortSignal): Promise<void> {
  const own = new AbortController();
  const stop = () => own.abort();
  signal.addEventListener("abort", stop);
  let watchdog = setTimeout(stop, silence);
  try {
    const query = new URLSearchParams(paths.map((p) => ["get", p]));
    const response = await request("GET", `/live?${query}`, { signal: own.signal });
    const missing = new Set(paths);
    let rest = "";
    for await (const chunk of chunks(response)) {
      clearTimeout(watchdog);
      watchdog = setTimeout(stop, silence);
      const events = (rest + chunk).split("\n\n");
      rest = events.pop() ?? "";
      for (const e of events.filter((e) => e.startsWith("data: "))) {
        const path = take(e.slice(6));
        missing.delete(path);
        tell(path);
      }
      if (isPaused() && missing.size === 0) {
        return;
      }
    }
  } finally {
    clearTimeout(watchdog);
    signal.removeEventListener("abort", stop);
    own.abort();
  }
}

async function* chunks(response: Response): AsyncGenerator<string> {
  const reader = (response.body as ReadableStream<Uint8Array>).getReader();
  const decoder = new TextDecoder();
  for (;;) {
    const { done, value } = await reader.read();
    if (done) {
      return;
    }
    yield decoder.decode(value, { stream: true });
  }
}

/** take caches the response in an event, and returns its path. */
function take(text: string): string {
  const e: { get: string; status: number; answer: unknown } = JSON.parse(text);
  if (e.status < 400) {
    known.set(e.get, { value: e.answer });
    if (!isPaused()) {
      turn("live");
    }
    return e.get;
  }
  const problem = problemOf(e.status, e.answer);
  if (e.status === 503) {
    turn("lost", problem.message);
  } else if (e.status === 401) {
    turn("locked", problem.message);
  } else {
    known.set(e.get, { ...known.get(e.get), problem });
  }
  return e.get;
}

/** useLive returns the cached state of a path, and keeps it current. With null it watches nothing. */
export function useLive<T>(path: string | null): Known<T> {
  useChanges(path);
  useEffect(() => {
    if (path === null) {
      return;
    }
    wanted.set(path, (wanted.get(path) ?? 0) + 1);
    if (wanted.get(path) === 1) {
      restart();
    }
    return () => {
      const n = (wanted.get(path) ?? 1) - 1;
      if (n > 0) {
        wanted.set(path, n);
      } else {
        wanted.delete(path);
        restart();
      }
    };
  }, [path]);
  return path === null ? {} : ((known.get(path) ?? {}) as Known<T>);
}

/** useOnce is like useLive, but sends one request and caches nothing. It is for paths that are slow, or audited because they show users' data. */
export function useOnce<T>(path: string | null): Known<T> {
  const [last, set] = useState<Known<T> & { path?: string }>({});
  useEffect(() => {
    if (path === null) {
      return;
    }
    const own = new AbortController();
    request("GET", path, { signal: own.signal })
      .then(async (response) => set({ path, value: await response.json() }))
      .catch((e) => own.signal.aborted || set({ path, problem: asProblem(e) }));
    return () => own.abort();
  }, [path]);
  return last.path === path ? last : {};
}

/** useConnection returns the state of the connection. */
export function useConnection(): Connection {
  useChanges("");
  return connection;
}

/** useNow returns the current time, and updates it each second. */
export function useNow(): number {
  const [now, set] = useReducer(() => Date.now(), Date.now());
  useEffect(() => {
    const t = setInterval(() => set(0 as never), 1000);
    return () => clearInterval(t);
  }, []);
  return now;
}
