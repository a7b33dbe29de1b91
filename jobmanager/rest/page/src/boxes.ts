/** The boxes of a job's graph and the rates between them. A join or grouping of tables is one box for all its stages. */
import type { Flow, OperatorLoad } from "./api";

/** Box is a chain of operators, or a join or grouping. The latter has the id, the uid and the chain of its last stage. */
export interface Box extends OperatorLoad {
  /** The stages of a join or grouping, in topological order. */
  stages?: OperatorLoad[];
}

/** Link is the connection between two boxes. Its rate is in records per second, and is null if the metrics don't tell it. */
export interface Link {
  from: Box;
  to: Box;
  rate: number | null;
}

/** viewOf returns what the first operator of a chain does with a table, such as "join". It is empty for other operators. */
export function viewOf(o: OperatorLoad): string {
  return o.operators[0]?.view ?? "";
}

/** ownerOf returns the uid of the join or grouping of which o is a stage, or else its own uid. */
function ownerOf(o: OperatorLoad): string {
  return viewOf(o) ? o.uid.replace(/#.*/s, "") : o.uid;
}

/** boxesOf returns the boxes of a job in topological order. */
export function boxesOf(job: Flow, links: Link[]): Box[] {
  const members = new Map<string, OperatorLoad[]>();
  for (const o of job.operators) {
    members.set(ownerOf(o), [...(members.get(ownerOf(o)) ?? []), o]);
  }
  return job.operators
    .filter((o) => ownerOf(o) === o.uid)
    .map((o) => {
      const stages = members.get(o.uid) ?? [];
      return stages.length > 1 ? combine(o, stages, links) : o;
    });
}

/** stateOrder is the order of api.StateOf: the first of these that a stage is in is the state of the whole. */
const stateOrder = ["FAILED", "CANCELING", "CREATED", "SCHEDULED", "DEPLOYING", "INITIALIZING", "RUNNING", "CANCELED", "FINISHED"];

/** combine returns the box of a join or grouping. It reads what enters from outside, and writes what its last stage writes. */
function combine(last: OperatorLoad, stages: OperatorLoad[], links: Link[]): Box {
  const highest = (of: (stage: OperatorLoad) => number): number => Math.max(...stages.map(of));
  const entering = links.filter((l) => stages.includes(l.to) && !stages.includes(l.from));
  const lags = stages.flatMap((s) => s["lag-ms"] ?? []);
  return {
    ...last,
    stages,
    state: stateOrder.find((name) => stages.some((s) => s.state === name)) ?? last.state,
    parallelism: highest((s) => s.parallelism),
    busy: highest((s) => s.busy),
    "most-busy": highest((s) => s["most-busy"]),
    backpressured: highest((s) => s.backpressured),
    "lag-ms": lags.length > 0 ? Math.max(...lags) : undefined,
    "read-records-per-second": sum(entering.map((l) => l.rate ?? 0)),
    "state-bytes": sum(stages.map((s) => s["state-bytes"])),
  };
}

function sum(all: number[]): number {
  return all.reduce((a, b) => a + b, 0);
}

/** linksOf returns one link for each pair of connected chains. A chain only reports the sum over its edges, so the rates are derived. */
export function linksOf(job: Flow): Link[] {
  const byID = new Map(job.operators.map((o) => [o.id, o]));
  const outputs = new Map<number, string[]>(); // for each edge that leaves a chain, the uid of the operator that emits
  for (const input of job.operators.flatMap((o) => o.inputs)) {
    outputs.set(input.vertex, [...(outputs.get(input.vertex) ?? []), input.from]);
  }
  const rate = (from: OperatorLoad, to: OperatorLoad): number | null => {
    const edges = to.inputs.filter((i) => i.vertex === from.id).length;
    const emitters = outputs.get(from.id) ?? [];
    if (edges === to.inputs.length) {
      return to["read-records-per-second"];
    }
    // The operator of a table has no side outputs, so each of its edges has the same records.
    const equal = from.operators.some((op) => op.view && emitters.every((uid) => uid === op.uid));
    return equal || edges === emitters.length ? (from["write-records-per-second"] * edges) / emitters.length : null;
  };
  return job.operators.flatMap((to) => {
    const producers = [...new Set(to.inputs.flatMap((i) => byID.get(i.vertex) ?? []))];
    const links = producers.map((from): Link => ({ from, to, rate: rate(from, to) }));
    const [unknown, ...others] = links.filter((l) => l.rate === null);
    if (unknown && others.length === 0 && viewOf(to)) {
      unknown.rate = Math.max(0, to["read-records-per-second"] - sum(links.map((l) => l.rate ?? 0)));
    }
    return links;
  });
}

/** linksBetween returns the links between the boxes that are drawn. Those of the stages of a closed box end at that box. */
export function linksBetween(drawn: Box[], links: Link[]): Link[] {
  const boxOf = new Map(drawn.flatMap((box) => (box.stages ?? [box]).map((o): [number, Box] => [o.id, box])));
  const merged = new Map<string, Link>();
  for (const link of links) {
    const [from, to] = [boxOf.get(link.from.id), boxOf.get(link.to.id)];
    if (from && to && from !== to) {
      const key = `${from.id}-${to.id}`;
      const other = merged.get(key)?.rate ?? null;
      merged.set(key, { from, to, rate: other === null ? link.rate : other + (link.rate ?? 0) });
    }
  }
  return [...merged.values()];
}

/** isUneven reports whether one subtask has far more than its share of the records, in any stage. */
export function isUneven(box: Box): boolean {
  return (box.stages ?? [box]).some((o) => o["running-subtasks"] > 1 && o["largest-share"] * o["running-subtasks"] > 1.5);
}

/** contains reports whether a box is the chain with this uid, or has it as a stage. */
export function contains(box: Box, uid: string | null | undefined): boolean {
  return (box.stages ?? [box]).some((o) => o.uid === uid);
}
