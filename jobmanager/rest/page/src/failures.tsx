/** The failures of a job, grouped by cause. */
import type { Failure, Job } from "./api";
import { clock, plural } from "./format";
import { useLive } from "./live";
import { to } from "./route";
import { Card, Command, Loaded } from "./ui";

/** placeOf names the task of a failure and its TaskManager. The task of a lost worker has that name already. */
export function placeOf(f: Failure): string {
  const on = f["taskmanager-id"] ? `on ${f["taskmanager-id"]}` : "";
  const task = f.task ?? "";
  return task.endsWith(on) ? task : `${task} ${on}`.trim();
}

/** Numbers and addresses differ from one failure to the next though the cause is the same. */
function kind(cause: string): string {
  return (cause.split("\n")[0] ?? "").replace(/0x[0-9a-f]+|\d+/g, "#");
}

export function FailuresView({ id }: { id: string }) {
  const job = useLive<Job>(`/jobs/${id}/describe`);
  return (
    <Loaded of={job}>
      {({ failures }) => {
        const groups = new Map<string, Failure[]>();
        for (const f of failures) {
          const k = kind(f.cause);
          groups.set(k, [...(groups.get(k) ?? []), f]);
        }
        return (
          <>
            {groups.size === 0 && (
              <Card title="Failures">
                <p class="empty">This job has not failed yet.</p>
              </Card>
            )}
            {[...groups.values()].map((all) => (
              <Group key={all[0]?.time} id={id} all={all} />
            ))}
            <Command text={`weir describe ${id}`} />
          </>
        );
      }}
    </Loaded>
  );
}

/** Consequences lists the failures of subtasks that followed a failure. */
export function Consequences({ of }: { of: Failure }) {
  const next = of.next;
  return next ? (
    <>
      <p class="note">
        followed by {next.task}: {next.cause.split("\n")[0]}
      </p>
      <Consequences of={next} />
    </>
  ) : null;
}

function Group({ id, all }: { id: string; all: Failure[] }) {
  const newest = all[0] as Failure;
  const [first = "", ...rest] = newest.cause.split("\n");
  const before = new Date(Date.parse(newest.time) - 10000).toISOString();
  return (
    <Card
      title={`${plural(all.length, "failure")}, the last one at ${clock(newest.time)}`}
      label={first}
      aside={newest.fatal && <b class="bad">ended the job</b>}
    >
      <p class="cause">
        <b>{first}</b>
      </p>
      <p class="note">
        {[...new Set(all.map(placeOf).filter(Boolean))].join(", ")} · <a href={to(["jobs", id, "logs"], { since: before })}>the log at that time</a>
      </p>
      <Consequences of={newest} />
      {rest.length > 0 && (
        <details open={all.length === 1}>
          <summary>details</summary>
          <pre>{rest.join("\n")}</pre>
        </details>
      )}
      {all.length > 1 && (
        <p class="note">
          Also at{" "}
          {all
            .slice(1, 10)
            .map((f) => clock(f.time))
            .join(", ")}
        </p>
      )}
    </Card>
  );
}
