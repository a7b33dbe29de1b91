/** Requests to the JobManager. Paths are relative to the page, which may lie below another path of a proxy. */

/** Problem is a request that was refused or failed, in the words of the JobManager. */
export class Problem extends Error {
  constructor(
    text: string,
    readonly status: number,
    readonly hints: string[] = [],
  ) {
    super(text);
  }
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

/** jobManagers are the addresses of all of them, as the last answer told. */
export let jobManagers: string[] = [];

/** request sends a request and returns the answer, whose status is below 400. */
export async function request(method: string, path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  headers.set("Weir-Page", "1"); // else a browser asks for a password by itself
  const token = sessionStorage.getItem(key);
  if (token) {
    headers.set("Authorization", `Bearer ${token}`);
  }
  const answer = await fetch(path.replace(/^\//, ""), { ...init, method, headers });
  jobManagers = answer.headers.get("Weir-Jobmanagers")?.split(", ") ?? jobManagers;
  if (answer.ok) {
    return answer;
  }
  throw problemOf(answer.status, await answer.text());
}

/** problemOf reads the body of a refusal. One that is not from a JobManager, but from a proxy, has another form. */
export function problemOf(status: number, body: unknown): Problem {
  try {
    const e = typeof body === "string" ? JSON.parse(body) : body;
    return new Problem(e.errors.join("\n"), status, e.hints ?? []);
  } catch {
    return new Problem(`The server answers with status ${status}.`, status);
  }
}

/** call sends a value as JSON and returns the answer's. */
export async function call<T>(method: string, path: string, value?: unknown): Promise<T> {
  const body = value === undefined ? {} : { body: JSON.stringify(value), headers: { "Content-Type": "application/json" } };
  const answer = await request(method, path, body);
  return (await answer.json()) as T;
}
