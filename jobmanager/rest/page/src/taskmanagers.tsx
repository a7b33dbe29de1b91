/** The TaskManagers, with their free slots and their drain status. */
import { useState } from "preact/hooks";
import type { BlockedHost, ClusterSummary, Worker } from "./api";
import { bytes, clock, quoted, span } from "./format";
import { useLive, useNow } from "./live";
import { LogsView } from "./logs";
import { call } from "./rest";
import { to } from "./route";
import { Action, Card, Command, Facts, Loaded, Name, State, Table } from "./ui";

/** TaskManager has the fields of GET /taskmanagers that are Weir's own; those of Flink are left out. */
interface TaskManager {
  id: string;
  host: string;
  pid: number;
  version: string;
  "slots-total": number;
  "slots-free": number;
  "memory-bytes": number;
  cpus: number;
  "registered-at": string;
  "last-heartbeat": string;
  "refused-requests": number;
  workers: Worker[];
  standing: string;
}

interface All {
  taskmanagers: TaskManager[];
}

export function TaskManagersView({ id }: { id: string | undefined }) {
  const all = useLive<All>("/taskmanagers");
  document.title = `${id ?? "TaskManagers"} · Weir`;
  return (
    <Loaded of={all}>
      {({ taskmanagers }) => {
        const one = taskmanagers.find((t) => t.id === id);
        if (id !== undefined) {
          return one ? (
            <One of={one} />
          ) : (
            <p class="empty">
              There is no TaskManager {id} any more. <a href={to(["taskmanagers"])}>All TaskManagers</a>
            </p>
          );
        }
        return (
          <>
            <div class="head">
              <h1>TaskManagers</h1>
            </div>
            <Card title={`${taskmanagers.length} registered`} label="TaskManagers">
              {taskmanagers.length === 0 ? (
                <>
                  <p class="empty">None is registered, so no job can run. Start one on each host:</p>
                  <Command text="weir taskmanager" />
                </>
              ) : (
                <List of={taskmanagers} />
              )}
            </Card>
            <Blocked />
          </>
        );
      }}
    </Loaded>
  );
}

function List({ of }: { of: TaskManager[] }) {
  const now = useNow();
  return (
    <Table
      label="TaskManagers"
      rows={of}
      id={(t) => t.id}
      columns={[
        {
          name: "TaskManager",
          text: true,
          of: (t) => (
            <a href={to(["taskmanagers", t.id])} class="row">
              {t.id}
            </a>
          ),
        },
        { name: "host", text: true, of: (t) => <Name text={t.host} /> },
        { name: "standing", text: true, of: (t) => <State name={t.standing} /> },
        { name: "slots in use", of: (t) => `${t["slots-total"] - t["slots-free"]} of ${t["slots-total"]}` },
        { name: "memory", of: (t) => bytes(t["memory-bytes"]) },
        { name: "processors", of: (t) => t.cpus },
        { name: "last heartbeat", of: (t) => `${span(Math.max(0, now - Date.parse(t["last-heartbeat"])))} ago` },
        { name: "version", text: true, of: (t) => t.version },
      ]}
    />
  );
}

function One({ of }: { of: TaskManager }) {
  const names = new Map(useLive<ClusterSummary>("/summary").value?.jobs.map((j) => [j.id, j.name]));
  return (
    <>
      <div class="head">
        <h1>
          <Name text={of.id} />
        </h1>
        <State name={of.standing} />
        <Drain of={of} />
      </div>
      <Facts
        of={[
          ["host", of.host],
          ["process", of.pid],
          ["slots in use", `${of["slots-total"] - of["slots-free"]} of ${of["slots-total"]}`],
          ["memory", bytes(of["memory-bytes"])],
          ["processors", of.cpus],
          ["since", clock(of["registered-at"])],
          ["version", of.version],
          ["refused requests", of["refused-requests"] || null],
        ]}
      />
      <Card title="Jobs here" label="Workers">
        {of.workers.length === 0 ? (
          <p class="empty">No job has a subtask here.</p>
        ) : (
          <Table
            label="Workers"
            rows={of.workers}
            id={(w) => w["job-id"]}
            columns={[
              {
                name: "job",
                text: true,
                of: (w) => (
                  <a href={to(["jobs", w["job-id"]])}>
                    <Name text={names.get(w["job-id"]) ?? w["job-id"]} />
                  </a>
                ),
              },
              { name: "has", text: true, of: (w) => (w["only-copies"] ? "standby copies, in no slot" : "subtasks") },
              { name: "process", of: (w) => w.pid },
            ]}
          />
        )}
      </Card>
      <LogsView path={`/taskmanagers/${encodeURIComponent(of.id)}/log-lines`} command={`weir logs ${quoted(of.id)}`} />
    </>
  );
}

function Drain({ of }: { of: TaskManager }) {
  const [reason, set] = useState("");
  const path = `/taskmanagers/${encodeURIComponent(of.id)}/drain`;
  const undo = of.standing !== "open" && of.standing !== "blocked";
  return (
    <div class="actions">
      {undo ? (
        <Action name="Use it again" title="Use it again" command={`weir cluster drain --undo ${quoted(of.id)}`} run={() => call("POST", path, { undo: true })}>
          <p>The TaskManager gets subtasks again.</p>
        </Action>
      ) : (
        <Action
          name="Drain…"
          title="Drain the TaskManager"
          command={`weir cluster drain ${quoted(of.id)}${reason && ` --reason ${quoted(reason)}`}`}
          run={() => call("POST", path, { reason, "fetch-timeout": -1 })}
        >
          <p>
            It gets no new subtasks, and those that it has move to others as soon as there is room and their state has been fetched there. Then it can be
            stopped without a failure.
          </p>
          <label>
            Reason
            <input value={reason} placeholder="for others who look at this page" onInput={(e) => set(e.currentTarget.value)} />
          </label>
        </Action>
      )}
    </div>
  );
}

function Blocked() {
  const { value } = useLive<{ hosts: BlockedHost[] }>("/blocklist");
  if (!value?.hosts.length) {
    return null;
  }
  return (
    <Card title="Blocked hosts" label="Blocked hosts">
      <p class="note">Processes were lost or a job has failed on them, so they get subtasks only if there is no other place.</p>
      <Table
        label="Blocked hosts"
        rows={value.hosts}
        id={(h) => JSON.stringify([h.host, h.peer, h.job, h.since])}
        columns={[
          { name: "host", text: true, of: (h) => <Name text={h.peer ? `${h.host} together with ${h.peer}` : h.host} /> },
          { name: "for", text: true, of: (h) => (h.job ? <a href={to(["jobs", h.job])}>job {h.job.slice(0, 8)}</a> : "all jobs") },
          { name: "reason", text: true, of: (h) => h.reason },
          { name: "until", of: (h) => clock(h.until) },
          {
            name: "",
            of: (h) => (
              <Action
                name="Unblock…"
                title="Unblock the host"
                command={`weir cluster unblock ${quoted(h.host)}`}
                run={() => call("DELETE", `/blocklist/${encodeURIComponent(h.host)}`)}
              >
                <p>Its TaskManagers get subtasks again immediately.</p>
              </Action>
            ),
          },
        ]}
      />
    </Card>
  );
}
