/** Checkpoints: a bar chart of the last ones, the stats of each subtask for one, and a comparison of two. */

import { useEffect, useRef } from "preact/hooks";
import type { Checkpoint, CheckpointDetails, CheckpointHistory, CheckpointPoint, CheckpointSubtask, Flow } from "./api";
import { bytes, clock, span, width } from "./format";
import { IntegrityView } from "./integrity";
import { useLive } from "./live";
import { change, go, to, useRoute } from "./route";
import { Card, Choice, Command, Facts, Loaded, Name, State, Table } from "./ui";

/** useCheckpoints returns the checkpoints that the JobManager remembers. */
function useCheckpoints(id: string) {
  return useLive<CheckpointHistory>(`/jobs/${id}/checkpoints/describe`);
}

/** CheckpointStrip shows the time that each checkpoint took as a bar. A click opens it. */
export function CheckpointStrip({ id, open }: { id: string; open?: number }) {
  return (
    <Loaded of={useCheckpoints(id)}>
      {(c) => {
        const all = c.recent;
        const largest = Math.max(1, ...all.map((c) => c.duration));
        if (all.length === 0) {
          return <p class="empty">No checkpoint yet.</p>;
        }
        const last = all.at(-1);
        return (
          <>
            <Strip id={id} of={all} open={open} />
            <p class="note">
              The last {all.length}; the tallest took {span(largest)}
              {last && `, the newest ${span(last.duration)}, ${last.failed ? "and failed" : `with ${bytes(last.bytes)} of state in storage`}`}.
            </p>
            <details>
              <summary>as a table</summary>
              <Table
                label="Time that checkpoints took"
                rows={all.toReversed()}
                id={(c) => String(c.id)}
                columns={[
                  { name: "checkpoint", text: true, of: (c) => <a href={to(["jobs", id, "checkpoints"], { checkpoint: String(c.id) })}>{c.id}</a> },
                  { name: "begun", of: (c) => clock(c["triggered-at"]) },
                  { name: "took", of: (c) => (c.failed ? "failed" : span(c.duration)) },
                  { name: "state in storage", of: (c) => bytes(c.bytes) },
                ]}
              />
            </details>
          </>
        );
      }}
    </Loaded>
  );
}

/** Strip is a chart for use with a mouse. The table below it offers the same for the keyboard. */
function Strip({ id, of, open }: { id: string; of: CheckpointPoint[]; open: number | undefined }) {
  const box = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const chosen = (e: MouseEvent) => {
      const checkpoint = (e.target as HTMLElement).closest<HTMLElement>("[data-id]")?.dataset.id;
      if (checkpoint) {
        go(to(["jobs", id, "checkpoints"], { checkpoint }));
      }
    };
    box.current?.addEventListener("click", chosen);
    return () => box.current?.removeEventListener("click", chosen);
  }, [id]);
  const largest = Math.max(1, ...of.map((c) => c.duration));
  return (
    <div class="strip" ref={box} role="img" aria-label={`Time that the last ${of.length} checkpoints took: at most ${span(largest)}`}>
      {of.map((c) => (
        <span
          key={c.id}
          data-id={c.id}
          class={`${c.failed ? "bad" : ""} ${open === c.id ? "open" : ""}`}
          title={`Checkpoint ${c.id}, ${clock(c["triggered-at"])}: ${c.failed ? "failed" : `${span(c.duration)}, ${bytes(c.bytes)}`}`}
        >
          <i style={{ height: `${c.failed ? 100 : Math.max(6, (100 * c.duration) / largest)}%` }} />
        </span>
      ))}
    </div>
  );
}

export function CheckpointsView({ of }: { of: Flow }) {
  const { query } = useRoute();
  const all = useCheckpoints(of.id);
  const slowest = all.value?.history.reduce(
    (a: Checkpoint | undefined, b) => (b.status === "COMPLETED" && (!a || b.duration > a.duration) ? b : a),
    undefined,
  )?.id;
  const open = Number(query.get("checkpoint")) || slowest;
  return (
    <>
      <Card title="Time that checkpoints took" label="The last checkpoints">
        <CheckpointStrip id={of.id} open={open} />
      </Card>
      {of.integrity && <IntegrityView of={of.integrity} />}
      {open !== undefined && <One job={of.id} id={open} slowest={open === slowest} other={Number(query.get("with")) || undefined} />}
      <Card title="The last ones in detail" label="Checkpoints">
        <Loaded of={all}>{(c) => <History of={c.history} open={open} />}</Loaded>
      </Card>
    </>
  );
}

function History({ of, open }: { of: Checkpoint[]; open: number | undefined }) {
  if (of.length === 0) {
    return <p class="empty">No checkpoint yet.</p>;
  }
  return (
    <Table
      label="Checkpoints"
      rows={of}
      id={(c) => String(c.id)}
      chosen={String(open)}
      columns={[
        {
          name: "checkpoint",
          text: true,
          of: (c) => (
            <button type="button" class="link" onClick={() => change({ checkpoint: String(c.id), with: undefined })}>
              {c.id}
            </button>
          ),
        },
        { name: "kind", text: true, of: (c) => c.kind },
        { name: "status", text: true, of: (c) => <State name={c.status} /> },
        { name: "begun", of: (c) => clock(c["triggered-at"]) },
        { name: "took", of: (c) => span(c.duration) },
        { name: "state in storage", of: (c) => bytes(c.bytes) },
        { name: "new", of: (c) => bytes(c["new-bytes"]) },
        { name: "subtasks", of: (c) => `${c.acked} of ${c.subtasks}` },
        { name: "", of: (c) => (c.id === open ? "" : <Compare id={c.id} />) },
      ]}
    />
  );
}

function Compare({ id }: { id: number }) {
  return (
    <button type="button" class="link" onClick={() => change({ with: String(id) })}>
      compare
    </button>
  );
}

function One({ job, id, other, slowest }: { job: string; id: number; other: number | undefined; slowest: boolean }) {
  const details = useLive<CheckpointDetails>(`/jobs/${job}/checkpoints/details/${id}/describe`);
  return (
    <Card
      title={`Checkpoint ${id}${other ? ` compared with ${other}` : slowest ? ", the slowest of the last ones" : ""}`}
      label={`Checkpoint ${id}`}
      aside={!other && <Order />}
    >
      <Loaded of={details}>
        {(c) => (
          <>
            <Facts
              of={[
                ["status", <State name={c.status} />],
                ["kind", c.kind],
                ["took", span(c.duration)],
                ["state in storage", bytes(c.bytes)],
                ["new", bytes(c["new-bytes"])],
                ["records in it", c["in-flight-bytes"] ? bytes(c["in-flight-bytes"]) : null],
                ["folder", c.path && <code>{c.path}</code>],
              ]}
            />
            {c.failure && <p class="refusal">{c.failure}</p>}
            {other ? <Difference job={job} one={c} other={other} /> : <Gantt of={c} />}
            <Command text={`weir describe ${job} --checkpoint ${id}`} />
          </>
        )}
      </Loaded>
    </Card>
  );
}

function Order() {
  return (
    <Choice
      name="order"
      label="Order"
      of={[
        ["", "Slowest first"],
        ["operator", "By operator"],
      ]}
    />
  );
}

const parts: [key: keyof CheckpointSubtask, name: string, color: string][] = [
  ["start-delay-ms", "waits for the barrier", "idle"],
  ["alignment-ms", "aligns barriers", "held"],
  ["sync-ms", "stands still", "bad"],
  ["async-ms", "writes its state", "busy"],
];

const maxRows = 40;

/** Gantt shows the phases of each subtask from the start of the checkpoint to its acknowledgement. */
function Gantt({ of }: { of: CheckpointDetails }) {
  const { query } = useRoute();
  const rows = of.vertices.flatMap((v) => v.subtasks.map((s) => ({ name: `${v.uid}[${s.index}]`, s })));
  if (rows.length === 0) {
    return <p class="empty">What the subtasks did is known only of checkpoints that the present leader has seen.</p>;
  }
  const last = (s: CheckpointSubtask) => (s["acked-at"] ? s.duration : Number.POSITIVE_INFINITY);
  if (query.get("order") !== "operator") {
    rows.sort((a, b) => last(b.s) - last(a.s));
  }
  const largest = Math.max(1, of.duration, ...rows.map((r) => r.s.duration));
  return (
    <>
      <table class="gantt" aria-label="What the subtasks did">
        <thead>
          <tr>
            <th class="text">subtask</th>
            <th class="text wide">0 … {span(largest)}</th>
            <th>acknowledged after</th>
            <th>new</th>
          </tr>
        </thead>
        <tbody>
          {rows.slice(0, maxRows).map(({ name, s }) => {
            const spent = parts.map(([key]) => Number(s[key]));
            return (
              <tr key={name}>
                <td class="text">
                  <Name text={name} />
                </td>
                <td class="text wide">
                  <span class="phases" role="img" aria-label={parts.map(([, text], i) => `${text} ${span(spent[i] ?? 0)}`).join(", ")}>
                    {parts.map(([key, text, color], i) => (
                      <i key={key} class={color} title={`${text}: ${span(spent[i] ?? 0)}`} style={{ width: width((spent[i] ?? 0) / largest) }} />
                    ))}
                  </span>
                </td>
                <td>{s["acked-at"] ? span(s.duration) : "not yet"}</td>
                <td>{bytes(s["new-bytes"])}</td>
              </tr>
            );
          })}
        </tbody>
      </table>
      <p class="legend">
        {parts.map(([key, text, color]) => (
          <span key={key}>
            <i class={color} /> {text}
          </span>
        ))}
        {rows.length > maxRows && <span class="note">{rows.length - maxRows} more subtasks</span>}
      </p>
    </>
  );
}

/** Difference compares two checkpoints operator by operator. */
function Difference({ job, one, other }: { job: string; one: CheckpointDetails; other: number }) {
  const with_ = useLive<CheckpointDetails>(`/jobs/${job}/checkpoints/details/${other}/describe`);
  const sum = (c: CheckpointDetails, uid: string, key: "bytes" | "new-bytes") =>
    (c.vertices.find((v) => v.uid === uid)?.subtasks ?? []).reduce((n, s) => n + s[key], 0);
  const slowest = (c: CheckpointDetails, uid: string) => Math.max(0, ...(c.vertices.find((v) => v.uid === uid)?.subtasks ?? []).map((s) => s.duration));
  return (
    <Loaded of={with_}>
      {(c) => (
        <Table
          label="The two checkpoints by operator"
          rows={[...new Set([...one.vertices, ...c.vertices].map((v) => v.uid))]}
          id={(uid) => uid}
          columns={[
            { name: "operator", text: true, of: (uid) => <Name text={uid} /> },
            { name: `stored in ${one.id}`, of: (uid) => bytes(sum(one, uid, "bytes")) },
            { name: `stored in ${c.id}`, of: (uid) => bytes(sum(c, uid, "bytes")) },
            { name: `new in ${one.id}`, of: (uid) => bytes(sum(one, uid, "new-bytes")) },
            { name: `new in ${c.id}`, of: (uid) => bytes(sum(c, uid, "new-bytes")) },
            { name: `took in ${one.id}`, of: (uid) => span(slowest(one, uid)) },
            { name: `took in ${c.id}`, of: (uid) => span(slowest(c, uid)) },
          ]}
        />
      )}
    </Loaded>
  );
}
