/** Requests to the JobManager. Paths are relative to the page, which may lie below another path of a proxy. */
import type { Hint } from "./api";

/** Problem is the error of a request that was refused or failed, with the JobManager's message. */
export class Problem extends Error {
  constructor(
    text: string,
    readonly status: number,
    readonly hints: string[] = [],
    readonly advice: Hint[] = [],
  ) {
    super(text);
  }
}

/** asProblem returns what a request has thrown as a Problem. */
export function asProblem(e: unknown): Problem {
  return e instanceof Problem ? e : new Problem("The JobManager does not respond.", 0);
}

const key = "weir-token";

/** signIn keeps the token as long as this tab is open; "" forgets it. */
export function signIn(token: string): void {
  if (token) {
    sessionStorage.setItem(key, token);
  } else {
    sessionStorage.removeItem(key);
  }
}

export function hasToken(): boolean {
  return sessionStorage.getItem(key) !== null;
}

/** jobManagers holds the addresses of all JobManagers, as listed in the last response. */
export let jobManagers: string[] = [];

/** listedIn returns the addresses of the JobManagers that a response lists, if it does. */
export function listedIn(response: Response): string[] | undefined {
  return response.headers.get("Weir-Jobmanagers")?.split(", ");
}

/** request sends a request and returns the response. It throws a Problem for an error status. */
export async function request(method: string, path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  headers.set("Weir-Page", "1"); // else a browser asks for a password by itself
  const token = sessionStorage.getItem(key);
  if (token) {
    headers.set("Authorization", `Bearer ${token}`);
  }
  const response = await fetch(path.replace(/^\//, ""), { ...init, method, headers });
  jobManagers = listedIn(response) ?? jobManagers;
  if (response.ok) {
    return response;
  }
  throw problemOf(response.status, await response.text());
}

/** problemOf parses the body of an error response. It also handles the error pages of proxies, which are not JSON. */
export function problemOf(status: number, body: unknown): Problem {
  try {
    const e = typeof body === "string" ? JSON.parse(body) : body;
    return new Problem(e.errors.join("\n"), status, e.hints ?? [], e.advice ?? []);
  } catch {
    return new Problem(`The server responds with status ${status}.`, status);
  }
}

/** call sends a value as JSON and returns the decoded response. */
export async function call<T>(method: string, path: string, value?: unknown): Promise<T> {
  const body = value === undefined ? {} : { body: JSON.stringify(value), headers: { "Content-Type": "application/json" } };
  const response = await request(method, path, body);
  return (await response.json()) as T;
}
