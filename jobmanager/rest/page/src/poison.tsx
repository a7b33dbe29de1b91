/** The record that a job fails at, and the records that it has skipped. */
import { useState } from "preact/hooks";
import { started, startNotices } from "./actions";
import type { Flow, PoisonRecord, SkippedRecord, SkippedRecords, SourceRecord, Submitted } from "./api";
import { bytes, clock, plural, quoted } from "./format";
import { useLive, useOnce } from "./live";
import { asProblem, call, type Problem, request } from "./rest";
import { change, go, to, useRoute } from "./route";
import { Action, Card, Command, Data, Facts, Loaded, Name, Refusal, Table } from "./ui";

const crashes: Record<string, string> = {
  error: "returns an error",
  panic: "panics",
  decode: "can't decode it",
  exit: "ends the process",
  "out-of-memory": "runs out of memory",
  hang: "does not return",
};

/** crash says which subtask fails at a record, and how. */
function crash(p: PoisonRecord): string {
  return `${p.operator}[${p.subtask}] ${crashes[p.kind] ?? `fails: ${p.kind}`}`;
}

/** maxShown is the number of bytes of a record that are displayed. */
const maxShown = 4096;

/** decode returns bytes in base64 as text, or undefined if they are not UTF-8. A prefix may end within a character. */
function decode(base64: string, prefix: boolean): string | undefined {
  try {
    const all = Uint8Array.from(atob(base64), (c) => c.charCodeAt(0));
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(all, { stream: prefix });
  } catch {
    return undefined;
  }
}

/** content returns the beginning of a source record as text, with escapes if it is binary. */
function content(of: SourceRecord): string {
  const raw = atob(of.content ?? "").slice(0, maxShown);
  const prefix = raw.length < of.size;
  const text = decode(btoa(raw), prefix) ?? raw.replace(/[^ -~]/g, (c) => `\\x${c.charCodeAt(0).toString(16).padStart(2, "0")}`);
  return prefix ? `${text}… (${bytes(of.size)} in all)` : text;
}

const sourceSkip = "Its source stores this record and drops it, so the results will lack it.";
const inFlightSkip = "It stores this record and drops it between these two operators. Those before have processed it, and their state and other results stay.";

function RecordFacts({ of }: { of: PoisonRecord }) {
  const s = of.source;
  return (
    <div class="record">
      <Facts
        of={[
          ["failure", crash(of)],
          ["key", of.key && <Data text={of.key} />],
          ["value", of.value && <Data text={of.value} />],
          [s?.["in-flight-to"] ? "from" : "source", s && <Name text={s.uid} />],
          ["to", s?.["in-flight-to"] && <Name text={s["in-flight-to"]} />],
          ["position", s && <Data text={s.position} />],
          ["content", s?.content && <Data text={content(s)} />],
        ]}
      />
    </div>
  );
}

/** PoisonView shows the record that a job fails at, or that the job is looking for it. */
export function PoisonView({ of }: { of: Flow }) {
  const p = of["poison-record"];
  if (p) {
    // Another record gets new components. That closes the dialog, which would skip a record that the user has not seen.
    // The ways out depend on the job's last checkpoint and on whether it has ended.
    return <Poison key={p.id ?? `${p["found-at"]} ${of["last-completed-checkpoint"]?.id} ${of["ended-at"]}`} job={of} named={p} />;
  }
  return of["careful-replay"] ? <p class="warning">The job replays its input one record at a time, to find the record that it fails at.</p> : null;
}

function Poison({ job, named }: { job: Flow; named: PoisonRecord }) {
  const { value, problem } = useOnce<PoisonRecord>(`/jobs/${job.id}/poison`);
  const p = value && value.id === named.id ? value : named;
  const way = p.advice?.[0];
  return (
    <Card
      title={<b class="bad">The job fails at this record</b>}
      label="Poison record"
      aside={p.id && way && <Skip job={job} of={p} id={p.id} command={way.command} />}
    >
      <RecordFacts of={p} />
      {p.warning && <p class="warning">Warning: {p.warning}.</p>}
      {problem && <p class="note">Key and content are not shown: {problem.message}</p>}
      {!p.source && (
        <>
          <p>It can't be skipped, because the failure can't be traced to one source record: {p.untraced}.</p>
          {p.advice?.map((h) => (
            <p key={h.command}>
              {[h.loss, h.purpose].filter(Boolean).join("; ")}: <Command text={h.command} />
            </p>
          ))}
        </>
      )}
    </Card>
  );
}

function Skip({ job, of, id, command }: { job: Flow; of: PoisonRecord; id: string; command: string }) {
  const [reason, set] = useState("");
  const failed = job.state === "FAILED";
  const run = async () => {
    await call("POST", `/jobs/${job.id}/skips`, { id, reason });
    if (failed) {
      try {
        return started(await call<Submitted>("POST", `/jobs/${job.id}/start`, {}));
      } catch (e) {
        startNotices.set(job.id, `The record is skipped, but the job was not started again: ${asProblem(e).message}`);
      }
    }
    go(to(["jobs", job.id, "skipped"], { record: id }));
  };
  return (
    <Action name="Skip…" title="Skip the record" kind="danger" command={`${command}${reason && ` --reason ${quoted(reason)}`}`} run={run}>
      <p>
        The job {failed ? "is started again" : "continues"} from its last checkpoint. {of.source?.["in-flight-to"] ? inFlightSkip : sourceSkip}
      </p>
      {of.warning && <p class="warning">Warning: {of.warning}.</p>}
      <RecordFacts of={of} />
      <label>
        Reason
        <input value={reason} placeholder="for all who may read the job" onInput={(e) => set(e.currentTarget.value)} />
      </label>
    </Action>
  );
}

export function SkippedView({ id }: { id: string }) {
  const all = useLive<SkippedRecords>(`/jobs/${id}/skips`);
  const open = useRoute().query.get("record");
  return (
    <>
      {open && <One job={id} id={open} />}
      <Loaded of={all}>
        {({ records }) => (
          <Card title={plural(records.length, "skipped record")} label="Skipped records" aside={records.length > 0 && <Export job={id} of={records} />}>
            <Table
              label="Skipped records"
              rows={records.toReversed()}
              id={(r) => r.id ?? ""}
              chosen={open ?? ""}
              columns={[
                {
                  name: "skipped",
                  text: true,
                  of: (r) => (
                    <button type="button" class="link" onClick={() => change({ record: r.id })}>
                      {clock(r["skipped-at"])}
                    </button>
                  ),
                },
                { name: "by", text: true, of: (r) => (r.automatic ? "the job's settings" : <Name text={r.by ?? ""} />) },
                { name: "source", text: true, of: (r) => <Name text={r.source?.uid ?? ""} /> },
                { name: "position", text: true, of: (r) => <Data text={r.source?.position ?? ""} /> },
                { name: "size", of: (r) => bytes(r.source?.size ?? 0) },
                { name: "stored", text: true, of: (r) => (r.stored ? "yes" : "not yet") },
                { name: "failure", text: true, of: crash },
                { name: "reason", text: true, of: (r) => <Name text={r.reason ?? ""} /> },
              ]}
            />
            <Command text={`weir skip ${id} --export skipped.jsonl`} />
          </Card>
        )}
      </Loaded>
    </>
  );
}

function One({ job, id }: { job: string; id: string }) {
  const record = useOnce<SkippedRecord>(`/jobs/${job}/skips/${encodeURIComponent(id)}`);
  return (
    <Card
      title="Skipped record"
      label="Skipped record"
      aside={
        <button type="button" class="plain" onClick={() => change({ record: undefined })}>
          Close
        </button>
      }
    >
      <Loaded of={record}>{(r) => <RecordFacts of={r} />}</Loaded>
    </Card>
  );
}

/** exportLine turns the JSON of a SkippedRecord into a line of weir skip --export. It edits the text, because JavaScript would round a large offset. */
function exportLine(json: string): string {
  const { content = "", size = 0 } = (JSON.parse(json) as SkippedRecord).source ?? {};
  const text = decode(content, false);
  const added = { ...(text === undefined ? { "content-base64": content } : { content: text }), truncated: atob(content).length < size || undefined };
  const others = json.replace(/,"content":"[^"]*"/, "").trimEnd();
  return `${others.slice(0, -1)},${JSON.stringify(added).slice(1)}\n`;
}

function Export({ job, of }: { job: string; of: SkippedRecord[] }) {
  const [problem, setProblem] = useState<Problem>();
  const [busy, setBusy] = useState(false);
  const save = async () => {
    setBusy(true);
    setProblem(undefined);
    try {
      const lines = [];
      for (const r of of) {
        lines.push(exportLine(await (await request("GET", `/jobs/${job}/skips/${r.id}`)).text()));
      }
      const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(new Blob(lines)), download: "skipped.jsonl" });
      link.click();
      setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
    } catch (e) {
      setProblem(asProblem(e));
    } finally {
      setBusy(false);
    }
  };
  return (
    <div class="actions">
      <Refusal of={problem} />
      <button type="button" disabled={busy} onClick={save}>
        Export
      </button>
    </div>
  );
}
