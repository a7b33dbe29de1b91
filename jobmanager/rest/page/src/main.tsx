/** The frame of the page, and the routing from the URL to a view. */
import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { ClusterSummary } from "./api";
import { ClusterView } from "./cluster";
import { followJobManagers } from "./failover";
import { clock } from "./format";
import { JobView } from "./job";
import { JobsView } from "./jobs";
import { pause, restart, unlock, useConnection, useLive } from "./live";
import { hasToken, signIn } from "./rest";
import { to, useRoute } from "./route";
import { SnapshotsView } from "./snapshots";
import { StartView } from "./start";
import { TaskManagersView } from "./taskmanagers";
import { isShortcut } from "./ui";
import "./page.css";

const views: [path: string, name: string][] = [
  ["", "Jobs"],
  ["snapshots", "Snapshots"],
  ["taskmanagers", "TaskManagers"],
  ["cluster", "Cluster"],
];

function App() {
  const { path } = useRoute();
  const at = path[0] ?? "";
  const [keys, setKeys] = useState(false);
  useKeys(() => setKeys((open) => !open));
  const { state } = useConnection();
  return (
    <>
      <button type="button" class="skip" onClick={() => document.getElementById("main")?.focus()}>
        Skip to the content
      </button>
      <header class="top">
        <a class="home" href={to([])} aria-label="Weir, all jobs">
          <Logo />
          <b>weir</b>
        </a>
        <nav aria-label="Views">
          {views.map(([p, name]) => (
            <a key={p} href={to(p ? [p] : [])} aria-current={at === p || (p === "" && at === "jobs") ? "page" : undefined}>
              {name}
            </a>
          ))}
        </nav>
        <Live />
      </header>
      <Stale />
      <main id="main" tabIndex={-1}>
        {state === "locked" ? <SignIn /> : <View path={path} />}
      </main>
      {keys && <Keys close={() => setKeys(false)} />}
    </>
  );
}

function View({ path }: { path: string[] }) {
  switch (path[0]) {
    case undefined:
      return <JobsView />;
    case "jobs":
      return path[1] ? <JobView key={path[1]} id={path[1]} tab={path[2] ?? ""} /> : <JobsView />;
    case "snapshots":
      return <SnapshotsView />;
    case "start":
      return <StartView />;
    case "taskmanagers":
      return <TaskManagersView id={path[1]} />;
    case "cluster":
      return <ClusterView />;
    default:
      return (
        <>
          <h1>There is no such view</h1>
          <p class="empty">
            <a href={to([])}>All jobs</a>
          </p>
        </>
      );
  }
}

function Logo() {
  return (
    <svg viewBox="0 0 26 16" width="26" height="16" aria-hidden="true">
      <path d="M1 4q4-3 8 0t8 0 8 0M1 12q4-3 8 0t8 0 8 0" fill="none" stroke="var(--water)" stroke-width="2" stroke-linecap="round" />
      <path d="M13 0v16" stroke="var(--ink)" stroke-width="2.4" />
    </svg>
  );
}

/** Live shows the current leader, and the controls that apply to the whole page. */
function Live() {
  const c = useConnection();
  const { value } = useLive<ClusterSummary>(c.state === "locked" ? null : "/summary");
  const paused = c.state === "paused";
  return (
    <div class="live">
      <span class={`state ${c.state === "live" ? "good" : c.state === "lost" ? "bad" : "done"}`}>
        <i aria-hidden="true" />
        {value && <span class="leader">{value.leader["rest-address"]} leads · </span>}
        {c.state === "locked" ? "signed out" : c.state}
      </span>
      <button type="button" class="plain" aria-pressed={paused} onClick={() => pause(!paused)} title="Key: p">
        {paused ? "Resume" : "Pause"}
      </button>
      <button type="button" class="plain" onClick={turnTheme} aria-label="Light or dark" title="Light or dark">
        ◐
      </button>
      {hasToken() && (
        <button type="button" class="plain" onClick={signOut}>
          Sign out
        </button>
      )}
    </div>
  );
}

function signOut(): void {
  signIn("");
  restart();
}

function turnTheme(): void {
  const root = document.documentElement;
  const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = dark ? "light" : "dark";
  localStorage.setItem("weir-theme", root.dataset.theme);
  document.dispatchEvent(new Event("theme"));
}

/** Stale warns that the displayed data is out of date, and says why. */
function Stale() {
  const c = useConnection();
  if (c.state !== "lost") {
    return null;
  }
  return (
    <p class="stale" role="status">
      {c.text} What you see is from {clock(c.since)}; the page resumes by itself.
    </p>
  );
}

function SignIn() {
  const c = useConnection();
  const [token, set] = useState("");
  return (
    <form
      class="card signin"
      onSubmit={(e) => {
        e.preventDefault();
        signIn(token.trim());
        unlock();
      }}
    >
      <h1>This cluster wants a token</h1>
      {hasToken() && <p class="refusal">{c.text}</p>}
      <label>
        Token
        <input type="password" autocomplete="current-password" required value={token} onInput={(e) => set(e.currentTarget.value)} />
      </label>
      <button type="submit" class="main">
        Sign in
      </button>
      <p>
        Where the JobManager runs, <code>weir token read NAME</code> makes one that may look, <code>weir token operate NAME</code> one that may also stop jobs
        and take savepoints, <code>weir token submit NAME</code> one that may do everything. This tab keeps it until it is closed.
      </p>
    </form>
  );
}

/** useKeys installs the global keyboard shortcuts. */
function useKeys(help: () => void): void {
  const { state } = useConnection();
  useEffect(() => {
    const pressed = (e: KeyboardEvent) => {
      if (!isShortcut(e)) {
        return;
      }
      if (e.key === "/") {
        e.preventDefault();
        document.querySelector<HTMLElement>("[data-search]")?.focus();
      } else if (e.key === "p") {
        pause(state !== "paused");
      } else if (e.key === "?") {
        help();
      }
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, [state]);
}

function Keys({ close }: { close: () => void }) {
  return (
    <dialog open class="keys" aria-label="Keys" onClose={close}>
      <h2>Keys</h2>
      <dl>
        <dt>/</dt>
        <dd>search</dd>
        <dt>p</dt>
        <dd>pause and resume</dd>
        <dt>← → ↑ ↓</dt>
        <dd>from operator to operator in a graph</dd>
        <dt>+ - 0</dt>
        <dd>zoom a graph in and out, and fit it into the window</dd>
        <dt>Enter</dt>
        <dd>open</dd>
        <dt>Esc</dt>
        <dd>close</dd>
      </dl>
      <button type="button" onClick={close}>
        Close
      </button>
    </dialog>
  );
}

const theme = localStorage.getItem("weir-theme");
if (theme) {
  document.documentElement.dataset.theme = theme;
}
render(<App />, document.body);
void followJobManagers();
