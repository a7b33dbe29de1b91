/** The progress of a savepoint, stop, checkpoint or rescale. Its path is in the URL, so it survives a reload of the page. */
import type { Fetch, Operation, OperationWait } from "./api";
import { bytes } from "./format";
import { useLive } from "./live";
import { change, to, useRoute } from "./route";
import { Command, Hints } from "./ui";

const phases: Record<string, string> = {
  fetch: "The next hosts of the job fetch its state",
  checkpoint: "Subtasks write their state",
  copy: "The state is copied into the savepoint",
  stop: "The job ends",
  deploy: "The job is started with its new parallelism",
};

export function OperationView({ job }: { job: string }) {
  const { query } = useRoute();
  const path = query.get("operation");
  const { value, problem } = useLive<Operation>(path && `/jobs/${job}/${path}`);
  if (!path) {
    return null;
  }
  const close = () => change({ operation: undefined }, "replace");
  const result = value?.operation;
  const failure = result?.["failure-cause"] ?? result?.failureCause;
  return (
    <section class="card operation" role="status" aria-label="Operation">
      {problem && <p>{problem.message}</p>}
      {value && !result && <Progress of={value} />}
      {failure && (
        <p class="refusal">
          It has failed, and the job continues: {failure.errors?.join(" ") || failure["stack-trace"]}
          <Hints lines={failure.hints} advice={failure.advice} />
        </p>
      )}
      {result && !failure && (
        <p>
          {result.location ? (
            <>
              The savepoint is complete: <code>{result.location}</code> <a href={to(["start"], { job, from: result.location })}>Start a job from it</a>
            </>
          ) : (
            "Done."
          )}
        </p>
      )}
      <footer>
        {value && !result && <Command text={`weir wait ${job} --for checkpoint`} />}
        <button type="button" class="plain" onClick={close}>
          {result ? "Close" : "Hide; it continues"}
        </button>
      </footer>
    </section>
  );
}

/** Waiting shows where the barrier of an operation is, whoever has started the operation. */
export function Waiting({ of }: { of: OperationWait }) {
  return (
    <aside class="limits stuck" aria-label="An operation waits">
      <p>
        {of.text}
        <Hints advice={of.advice} />
      </p>
    </aside>
  );
}

/** Fetching shows how much of a job's state is still on its way to its hosts. */
export function Fetching({ of }: { of: Fetch }) {
  return (
    <aside class="limits" aria-label="State is being fetched">
      <p>{of.text}</p>
    </aside>
  );
}

function Progress({ of }: { of: Operation }) {
  const p = of.progress;
  const [done, all, text] = p["copied-bytes"]
    ? [p["copied-bytes"], p.bytes ?? 0, `${bytes(p["copied-bytes"])} of ${bytes(p.bytes ?? 0)}`]
    : [p.acked ?? 0, p.subtasks ?? 0, `${p.acked ?? 0} of ${p.subtasks ?? 0} subtasks`];
  return (
    <p>
      {phases[p.phase ?? ""] ?? "It begins"}
      {all > 0 && (
        <>
          : {text} <progress value={done} max={all} aria-label="Progress" />
        </>
      )}
    </p>
  );
}
