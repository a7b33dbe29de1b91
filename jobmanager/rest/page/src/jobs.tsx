/** The list of jobs. */
import type { ClusterSummary, JobSummary } from "./api";
import { bytes, count, plural, span } from "./format";
import { useLive, useNow } from "./live";
import { to, useRoute } from "./route";
import { Card, Choice, Command, Facts, Loaded, Name, Search, State, Table, Warning } from "./ui";

const ended = ["FINISHED", "CANCELED", "FAILED"];

export function hasEnded(j: { state: string }): boolean {
  return ended.includes(j.state);
}

/** useListedJobs returns the jobs of the job list, once it has been loaded. */
export function useListedJobs(): JobSummary[] | undefined {
  return useLive<ClusterSummary>("/summary").value?.jobs;
}

/** JobLink links to a job. A job that has left the job list gets no link, because the cluster may no longer know it. */
export function JobLink({ id }: { id: string }) {
  const listed = useListedJobs();
  const job = listed?.find((j) => j.id === id);
  if (!job) {
    return (
      <span>
        <code>{id}</code>
        {listed && " (not in the job list)"}
      </span>
    );
  }
  return (
    <span>
      <a href={to(["jobs", id])} title={job.name}>
        {id.slice(0, 8)}
      </a>{" "}
      <State name={job.state} />
    </span>
  );
}

export function JobsView() {
  const all = useLive<ClusterSummary>("/summary");
  const { query } = useRoute();
  const find = (query.get("find") ?? "").toLowerCase();
  const which = query.get("show") ?? "";
  const fits = (j: JobSummary) => `${j.name} ${j.id}`.toLowerCase().includes(find) && (which === "" || hasEnded(j) === (which === "ended"));
  document.title = "Jobs · Weir";
  return (
    <Loaded of={all}>
      {(c) => (
        <>
          <div class="head">
            <h1>Jobs</h1>
          </div>
          <Facts
            of={[
              ["running", c["jobs-running"]],
              ["failed", c["jobs-failed"] || null],
              ["slots", `${c["slots-total"] - c["slots-available"]} of ${c["slots-total"]} in use`],
              ["TaskManagers", <a href={to(["taskmanagers"])}>{c.taskmanagers}</a>],
              ["cluster", c["cluster-id"]],
              ["version", c["weir-version"]],
            ]}
          />
          <Warning text={c.warning} />
          {c.jobs.length === 0 ? (
            <Card title="No jobs yet">
              <p>Start one from a checkout of Weir, or with a program of your own:</p>
              <Command text="weir run ./examples/sessions -- --clicks -1" />
            </Card>
          ) : (
            <Card
              title={plural(c.jobs.filter(fits).length, "job")}
              label="Jobs"
              aside={
                <div class="tools">
                  <Choice
                    name="show"
                    label="Which jobs"
                    of={[
                      ["", "All"],
                      ["running", "Running"],
                      ["ended", "Ended"],
                    ]}
                  />
                  <Search label="Find a job" />
                </div>
              }
            >
              <Jobs of={c.jobs.filter(fits)} />
            </Card>
          )}
        </>
      )}
    </Loaded>
  );
}

function Jobs({ of }: { of: JobSummary[] }) {
  const now = useNow();
  if (of.length === 0) {
    return <p class="empty">No job has this in its name.</p>;
  }
  return (
    <Table
      label="Jobs"
      rows={of}
      id={(j) => j.id}
      columns={[
        {
          name: "job",
          text: true,
          of: (j) => (
            <a href={to(["jobs", j.id])} class="row">
              <Name text={j.name} />
            </a>
          ),
        },
        {
          name: "state",
          text: true,
          of: (j) => (
            <>
              <State name={j.state} /> {j["poison-record"] && <span class="bad">poison record</span>}
            </>
          ),
        },
        { name: "records/s", of: (j) => (hasEnded(j) ? "" : count(j["read-records-per-second"])) },
        { name: "behind", of: (j) => (hasEnded(j) ? "" : behind(j)) },
        { name: "last checkpoint", of: (j) => checkpointAge(j, now) },
        { name: "state in memory", of: (j) => (j["state-bytes"] ? bytes(j["state-bytes"]) : "") },
        { name: "failures today", of: (j) => j["failures-last-day"] || "" },
        { name: hasEnded(of[0] as JobSummary) ? "ran for" : "for", of: (j) => span(j.duration) },
      ]}
    />
  );
}

/** behind says how far a job is behind: in event time, or else in records. */
export function behind(j: JobSummary): string {
  if (j["lag-ms"] !== undefined) {
    return span(j["lag-ms"]);
  }
  return j["pending-records"] === undefined ? "" : `${count(j["pending-records"])} records`;
}

export function checkpointAge(j: JobSummary, now: number): string {
  const c = j["last-completed-checkpoint"];
  if (!c) {
    return hasEnded(j) ? "" : "none yet";
  }
  return `${span(Math.max(0, now - Date.parse(c["triggered-at"]) - c.duration))} ago`;
}
