/** The recoveries of a job, one for each failure. */
import type { Recoveries, Recovery } from "./api";
import { Consequences, placeOf } from "./failures";
import { clock, count, span } from "./format";
import { useLive } from "./live";
import { to } from "./route";
import { Card, Command, Loaded, State } from "./ui";

function useRecoveries(id: string) {
  return useLive<Recoveries>(`/jobs/${id}/recoveries`);
}

export function LastRecovery({ id }: { id: string }) {
  const last = useRecoveries(id).value?.recoveries[0];
  return last ? (
    <Card title="Last recovery" aside={<a href={to(["jobs", id, "recoveries"])}>all</a>}>
      <One of={last} />
    </Card>
  ) : null;
}

export function RecoveriesView({ id }: { id: string }) {
  return (
    <Loaded of={useRecoveries(id)}>
      {({ recoveries }) =>
        recoveries.length === 0 ? (
          <Card title="Recoveries">
            <p class="empty">This job has not failed yet.</p>
          </Card>
        ) : (
          <>
            {recoveries.map((r) => (
              <Card key={r["failed-at"]} title={clock(r["failed-at"])} label={`Recovery at ${clock(r["failed-at"])}`} aside={<State name={r.state} />}>
                <One of={r} />
              </Card>
            ))}
            <Command text={`weir events ${id}`} />
          </>
        )
      }
    </Loaded>
  );
}

const colors: Record<string, string> = { noticed: "bad", stopped: "held", delayed: "idle", "caught up": "good" };

/** One shows a recovery: the failure, and a bar for each phase whose width is its duration. */
function One({ of }: { of: Recovery }) {
  const last = of.phases.at(-1)?.ms ?? 0;
  const output = of.phases.find((p) => p.name === "first result")?.ms;
  return (
    <>
      <p class="cause">
        <b>{of.summary}</b>
        {of.frame && (
          <>
            {" "}
            in <code>{of.frame}</code>
          </>
        )}
      </p>
      <p class="note">
        {clock(of["failed-at"])}
        {placeOf(of.failure) && ` · ${placeOf(of.failure)}`} · {of.subtasks} of {of.of} subtasks restarted
        {of.checkpoint ? ` from checkpoint ${of.checkpoint}` : " without state"}
        {of.replayed !== null && of.replayed !== undefined && ` · ${count(of.replayed)} records read again`}
        {output !== undefined && ` · ${span(output)} without results`}
      </p>
      <Consequences of={of.failure} />
      <ol class="timeline">
        {of.phases.map((p, i) => {
          const took = p.ms - (of.phases[i - 1]?.ms ?? 0);
          return (
            <li key={p.name} style={{ flexGrow: Math.max(0.02, took / Math.max(1, last)) }}>
              <i class={colors[p.name] ?? "busy"} />
              <span>{p.name}</span>
              <small>after {span(p.ms)}</small>
            </li>
          );
        })}
      </ol>
    </>
  );
}
