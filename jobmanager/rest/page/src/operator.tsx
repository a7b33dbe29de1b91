/** The operator view: its subtasks, the program's counters, and a profile. */
import type { Flow, OperatorLoad, Subtask, Vertex } from "./api";
import { Flames } from "./flames";
import { bytes, clock, count, percent, span } from "./format";
import { useLive, useNow } from "./live";
import { OperatorCharts } from "./rates";
import { change, to, useRoute } from "./route";
import { Card, Choice, Facts, Load, Loaded, Name, State, Table } from "./ui";

export function OperatorPanel({ job, of }: { job: Flow; of: OperatorLoad }) {
  const { query } = useRoute();
  const tab = query.get("see") ?? "";
  return (
    <Card
      title={<Name text={of.uid} />}
      label={`Operator ${of.uid}`}
      aside={
        <div class="tools">
          <Choice
            name="see"
            label="What to see"
            of={[
              ["", "Subtasks"],
              ["history", "History"],
              ["profile", "Profile"],
              ["counters", "Counters"],
            ]}
          />
          <button type="button" class="plain" onClick={() => change({ operator: undefined, see: undefined })}>
            Close
          </button>
        </div>
      }
    >
      <Facts
        of={[
          ["read/s", count(of["read-records-per-second"])],
          ["written/s", count(of["write-records-per-second"])],
          ["busy", percent(of.busy)],
          ["back pressure", percent(of.backpressured)],
          ["state in memory", of["state-bytes"] ? bytes(of["state-bytes"]) : null],
          ["read from disk", of["cold-reads-per-second"] ? `${count(of["cold-reads-per-second"])}/s` : null],
          ["event time", of.watermark === undefined ? null : clock(of.watermark)],
          ["delayed by", of["held-by"]],
          ["late records", of["late-records"] ? count(of["late-records"]) : null],
          ["chain", of.operators.map((o) => o.uid).join(" → ")],
        ]}
      />
      {tab === "profile" && <Flames job={job.id} vertex={of.id} />}
      {tab === "history" && <OperatorCharts id={job.id} uid={of.uid} />}
      {(tab === "" || tab === "counters") && <Details job={job.id} uid={of.uid} counters={tab === "counters"} />}
    </Card>
  );
}

function Details({ job, uid, counters }: { job: string; uid: string; counters: boolean }) {
  const vertex = useLive<Vertex>(`/jobs/${job}/operators/${encodeURIComponent(uid)}`);
  return <Loaded of={vertex}>{(v) => (counters ? <Counters of={v} /> : <Subtasks of={v} />)}</Loaded>;
}

function Subtasks({ of }: { of: Vertex }) {
  const now = useNow();
  const rate = (s: Subtask) =>
    Math.max(s.metrics?.["read-records-per-second"] ?? 0, of.operators?.[0]?.kind === "source" ? (s.metrics?.["write-records-per-second"] ?? 0) : 0);
  const all = of.subtasks.reduce((sum, s) => sum + rate(s), 0);
  const rows = [...of.subtasks].sort((a, b) => (b.metrics?.["busy-ratio"] ?? 0) - (a.metrics?.["busy-ratio"] ?? 0));
  return (
    <Table
      label={`Subtasks of ${of.uid}, the busiest first`}
      rows={rows}
      id={(s) => String(s.index)}
      columns={[
        { name: "subtask", text: true, of: (s) => s.index },
        { name: "state", text: true, of: (s) => <State name={s.state} /> },
        { name: "load", text: true, of: (s) => s.metrics && <Load busy={s.metrics["busy-ratio"]} held={s.metrics["backpressured-ratio"]} /> },
        { name: "busy", of: (s) => s.metrics && percent(s.metrics["busy-ratio"]) },
        { name: "records/s", of: (s) => s.metrics && count(rate(s)) },
        { name: "share", of: (s) => all > 0 && percent(rate(s) / all) },
        { name: "behind", of: (s) => (s.metrics?.watermark && s.metrics.watermark < 9e15 ? span(now - s.metrics.watermark) : "") },
        { name: "state in memory", of: (s) => s.metrics?.["state-bytes"] && bytes(s.metrics["state-bytes"]) },
        { name: "since", of: (s) => clock(s.since) },
        { name: "attempt", of: (s) => (s["attempt-number"] ?? 0) + 1 },
        { name: "TaskManager", text: true, of: (s) => s["taskmanager-id"] && <a href={to(["taskmanagers", s["taskmanager-id"]])}>{s["taskmanager-id"]}</a> },
      ]}
    />
  );
}

function Counters({ of }: { of: Vertex }) {
  const sums = new Map<string, number>();
  for (const s of of.subtasks) {
    for (const [name, n] of [...Object.entries(s.metrics?.user ?? {}), ...Object.entries(s.metrics?.gauges ?? {})]) {
      sums.set(name, (sums.get(name) ?? 0) + n);
    }
  }
  if (sums.size === 0) {
    return <p class="empty">The program counts nothing here. Counters, gauges and histograms are made with weir.Setup.</p>;
  }
  return (
    <Table
      label={`Counters of ${of.uid}`}
      rows={[...sums].sort(([a], [b]) => a.localeCompare(b))}
      id={([name]) => name}
      columns={[
        { name: "counter", text: true, of: ([name]) => <Name text={name} /> },
        { name: "sum of all subtasks", of: ([, n]) => n.toLocaleString("en") },
      ]}
    />
  );
}
