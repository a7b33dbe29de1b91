/** The graph of a job's operators and the record rates between them, with charts of the last hours below. */
import { useCallback, useEffect, useMemo, useState } from "preact/hooks";
import type { Flow, OperatorLoad } from "./api";
import { CheckpointStrip } from "./checkpoints";
import { bytes, count, percent, span } from "./format";
import { hasEnded } from "./jobs";
import type { Layout, Point, Wanted } from "./layout";
import { OperatorPanel } from "./operator";
import { RateChart } from "./rates";
import { LastRecovery } from "./recoveries";
import { change, to, useRoute } from "./route";
import { Card, Choice, Legend, Load, Name, State, Table } from "./ui";

const node = { width: 200, height: 78, sinkHeight: 20 };

/** chainedSinks returns the uids of the sinks behind the first operator of a chain. Each has a line in its box. */
function chainedSinks(o: OperatorLoad): string[] {
  return o.operators.filter((op) => op.kind === "sink" && op.uid !== o.uid).map((op) => op.uid);
}

function heightOf(o: OperatorLoad): number {
  return node.height + node.sinkHeight * chainedSinks(o).length;
}

/** awaited says what a held source waits for. It is empty for other operators. */
function awaited(job: Flow, o: OperatorLoad): string {
  const sources = new Set(job.holds?.filter((h) => h.held.includes(o.uid)).flatMap((h) => h.awaited));
  return sources.size > 0 ? `waits for ${[...sources].join(", ")}` : "";
}

/** Sinks lists the chained sinks of an operator, and marks those that wait. */
function Sinks({ job, of }: { job: Flow; of: OperatorLoad }) {
  return (
    <>
      {chainedSinks(of).map((uid) => (
        <span key={uid} class="sink">
          → <Name text={uid} />
          {job.waits?.some((w) => w.uid === uid) && <b> waits</b>}
        </span>
      ))}
    </>
  );
}

export function GraphView({ of }: { of: Flow }) {
  const { query } = useRoute();
  const open = query.get("operator");
  const chosen = of.operators.find((o) => o.uid === open);
  return (
    <>
      <Card
        title="Operators"
        label="Operators"
        aside={
          <Choice
            name="as"
            label="Form"
            of={[
              ["", "Graph"],
              ["table", "Table"],
            ]}
          />
        }
      >
        {query.get("as") === "table" ? <Operators of={of} open={open} /> : <Graph of={of} open={open} />}
        <Legend>
          <span class="note">Each bar is the average of all subtasks over the last seconds. Striped lines wait for the operator that they lead to.</span>
        </Legend>
      </Card>
      {chosen && <OperatorPanel job={of} of={chosen} />}
      <div class="two">
        <Card title="Records a second">
          <RateChart of={of} />
        </Card>
        <Card title="Checkpoints" aside={<a href={to(["jobs", of.id, "checkpoints"])}>all</a>}>
          <CheckpointStrip id={of.id} />
        </Card>
      </div>
      <LastRecovery id={of.id} />
    </>
  );
}

function operatorLink(of: Flow, o: OperatorLoad): string {
  return to(["jobs", of.id], { operator: o.uid, as: new URLSearchParams(location.hash.split("?")[1]).get("as") ?? undefined });
}

/** note returns the extra text in the box of an operator, such as its lag or the size of its state. */
function note(o: OperatorLoad): string {
  const parts: string[] = [];
  if (o["pending-records"]) {
    parts.push(`${count(o["pending-records"])} to read`);
  }
  if (o.kind === "source" && o["lag-ms"] !== undefined) {
    parts.push(`${span(o["lag-ms"])} behind`);
  }
  if (o["state-bytes"] > 0) {
    parts.push(`state ${bytes(o["state-bytes"])}`);
  }
  return parts.join(" · ") || (o.operators.length > 1 ? `with ${o.operators.length - 1} more in its chain` : o.kind);
}

/** isUneven reports whether one subtask has far more than its share of the records. */
export function isUneven(o: OperatorLoad): boolean {
  return o["running-subtasks"] > 1 && o["largest-share"] * o["running-subtasks"] > 1.5;
}

function Graph({ of, open }: { of: Flow; open: string | null }) {
  const narrow = useNarrow();
  const places = useLayout(of, narrow);
  const [box, room] = useRoom();
  const byID = new Map(of.operators.map((o) => [String(o.id), o]));
  const consumers = new Map<string, number>();
  for (const e of places?.edges ?? []) {
    consumers.set(e.from, (consumers.get(e.from) ?? 0) + 1);
  }
  if (!places) {
    return <p class="empty">Placing the operators…</p>;
  }
  return (
    <div class="graph" ref={box}>
      <div style={{ width: `${places.width}px`, height: `${places.height}px`, zoom: Math.min(1, Math.max(smallest, room / places.width)) }}>
        <svg width={places.width} height={places.height} aria-hidden="true">
          <defs>
            <pattern id="waits" width="8" height="8" patternUnits="userSpaceOnUse" patternTransform="rotate(45)">
              <rect width="5" height="8" fill="var(--held)" />
            </pattern>
          </defs>
          {places.edges.map((e) => (
            <Edge
              key={`${e.from}-${e.to}`}
              from={byID.get(e.from)}
              to={byID.get(e.to)}
              at={[places.nodes[e.from], places.nodes[e.to]]}
              points={e.points}
              alone={consumers.get(e.from) === 1}
              down={narrow}
            />
          ))}
        </svg>
        {of.operators.map((o) => {
          const at = places.nodes[String(o.id)];
          return (
            at && (
              <a
                key={o.id}
                data-node={o.id}
                onKeyDown={(e) => move(e, places)}
                class={`node ${of.limit.uid === o.uid ? "limit" : ""}`}
                aria-current={open === o.uid ? "true" : undefined}
                href={operatorLink(of, o)}
                style={{ left: `${at.x}px`, top: `${at.y}px`, width: `${node.width}px`, height: `${heightOf(o)}px` }}
              >
                <Operator of={o} ended={hasEnded(of)} awaits={awaited(of, o)} />
                <Sinks job={of} of={o} />
              </a>
            )
          );
        })}
      </div>
    </div>
  );
}

/** Operator renders the box of an operator. A graph may have hundreds, so a box is only rendered again when it changes. */
function Operator({ of, ended, awaits }: { of: OperatorLoad; ended: boolean; awaits: string }) {
  const well = of.state === "RUNNING" || of.state === "FINISHED" || ended;
  const text = well ? awaits || note(of) : of.state;
  const [busy, held] = [Math.round(100 * of.busy) / 100, Math.round(100 * of.backpressured) / 100];
  return useMemo(
    () => (
      <>
        <span class="first">
          <Name text={of.uid} />
          <span>× {of.parallelism}</span>
        </span>
        <span class="second">
          {well ? text : <State name={text} />}
          {isUneven(of) && <b class="uneven"> uneven</b>}
        </span>
        <Load busy={busy} held={awaits ? 1 : held} label={awaits} />
      </>
    ),
    [of.uid, of.parallelism, text, well, awaits, busy, held, isUneven(of)],
  );
}

/** rateOn estimates the record rate on one edge. An operator only reports the sum over all of its edges. */
function rateOn(from: OperatorLoad, to: OperatorLoad, alone: boolean): number | null {
  if (to.inputs.length === 1) {
    return to["read-records-per-second"];
  }
  return alone ? from["write-records-per-second"] : null;
}

/** ends are the middles of the two sides that an edge connects. */
function ends([from, to]: (Point | undefined)[], fromHeight: number, toHeight: number, down: boolean): Point[] {
  if (!from || !to) {
    return [];
  }
  return down
    ? [
        { x: from.x + node.width / 2, y: from.y + fromHeight },
        { x: to.x + node.width / 2, y: to.y },
      ]
    : [
        { x: from.x + node.width, y: from.y + fromHeight / 2 },
        { x: to.x, y: to.y + toHeight / 2 },
      ];
}

/** curve leads through all points, and leaves and enters operators at a right angle. */
function curve(all: Point[], down: boolean): string {
  let path = "";
  all.forEach((p, i) => {
    const q = all[i - 1];
    if (!q) {
      path = `M${p.x} ${p.y}`;
    } else if (down) {
      const half = (p.y - q.y) / 2;
      path += `C${q.x} ${q.y + half} ${p.x} ${p.y - half} ${p.x} ${p.y}`;
    } else {
      const half = (p.x - q.x) / 2;
      path += `C${q.x + half} ${q.y} ${p.x - half} ${p.y} ${p.x} ${p.y}`;
    }
  });
  return path;
}

interface Ends {
  from: OperatorLoad | undefined;
  to: OperatorLoad | undefined;
  at: (Point | undefined)[];
  points: Point[];
  alone: boolean;
  down: boolean;
}

/** Edge draws the connection between two operators, wider for a higher record rate. It is only rendered again when it changes. */
function Edge({ from, to, at, points, alone, down }: Ends) {
  const rate = from && to ? rateOn(from, to, alone) : null;
  const text = rate ? `${count(rate)}/s` : "";
  const width = rate ? Math.min(8, Math.round(2 + 2 * Math.log10(rate + 1)) / 2) : 1.5;
  const waits = (from?.backpressured ?? 0) > 0.2;
  return useMemo(() => {
    const inner = points.length > 3 ? points.slice(1, -1) : [];
    const [first, last] = from && to ? ends(at, heightOf(from), heightOf(to), down) : [];
    if (!first || !last) {
      return null;
    }
    const middle = inner[Math.floor(inner.length / 2)] ?? { x: (first.x + last.x) / 2, y: (first.y + last.y) / 2 };
    return (
      <g>
        <path
          d={curve([first, ...inner, last], down)}
          fill="none"
          stroke={waits ? "var(--held)" : "var(--water)"}
          stroke-opacity=".6"
          stroke-width={width}
          stroke-dasharray={waits ? "7 3" : undefined}
        />
        {text && (
          <text x={middle.x} y={middle.y - (down ? 0 : width / 2 + 5)} text-anchor="middle">
            {text}
          </text>
        )}
      </g>
    );
  }, [points, down, text, width, waits]);
}

/** move focuses the nearest operator in the direction of an arrow key. */
function move(e: KeyboardEvent, places: Layout): void {
  const way = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[e.key];
  const from = (e.currentTarget as HTMLElement).dataset.node;
  const at = from && places.nodes[from];
  if (e.key === "Escape") {
    change({ operator: undefined });
  }
  if (!way || !at) {
    return;
  }
  e.preventDefault();
  const [dx = 0, dy = 0] = way;
  let best = "";
  let least = Number.POSITIVE_INFINITY;
  for (const [id, p] of Object.entries(places.nodes)) {
    const along = (p.x - at.x) * dx + (p.y - at.y) * dy;
    const across = Math.abs((p.x - at.x) * dy) + Math.abs((p.y - at.y) * dx);
    if (along > 0 && along + 2 * across < least) {
      least = along + 2 * across;
      best = id;
    }
  }
  document.querySelector<HTMLElement>(`[data-node="${best}"]`)?.focus();
}

function useNarrow(): boolean {
  const query = useMemo(() => matchMedia("(max-width: 900px)"), []);
  const [narrow, set] = useState(query.matches);
  useEffect(() => {
    const changed = () => set(query.matches);
    query.addEventListener("change", changed);
    return () => query.removeEventListener("change", changed);
  }, [query]);
  return narrow;
}

/** smallest is the lowest scale to which a graph shrinks to fit. A graph that is still too large can be scrolled. */
const smallest = 0.62;

/** useRoom returns the width of an element in pixels, and the ref to attach to that element. */
function useRoom(): [(e: HTMLElement | null) => void, number] {
  const [width, set] = useState(0);
  const watch = useMemo(() => new ResizeObserver(([e]) => e && set(Math.floor(e.contentRect.width))), []);
  const ref = useCallback(
    (e: HTMLElement | null) => {
      watch.disconnect();
      if (e) {
        watch.observe(e);
        set(e.clientWidth);
      }
    },
    [watch],
  );
  return [ref, width];
}

const layouts = new Map<string, Layout>();

/** useLayout has a web worker compute the positions of the nodes, once for each shape of the graph. */
function useLayout(of: Flow, down: boolean): Layout | undefined {
  const wanted: Wanted = {
    nodes: of.operators.map((o) => [String(o.id), heightOf(o)]),
    edges: of.operators.flatMap((o) => o.inputs.map((i): [string, string] => [String(i.vertex), String(o.id)])),
    down,
    width: node.width,
  };
  const key = JSON.stringify(wanted);
  const [, done] = useState(0);
  useEffect(() => {
    if (layouts.has(key)) {
      return;
    }
    const worker = new Worker(new URL("page/layout.js", document.baseURI), { type: "module" });
    worker.onmessage = (e: MessageEvent<Layout>) => {
      layouts.set(key, e.data);
      done((n) => n + 1);
    };
    worker.postMessage(wanted);
    return () => worker.terminate();
  }, [key]);
  return layouts.get(key);
}

function Operators({ of, open }: { of: Flow; open: string | null }) {
  return (
    <Table
      label="Operators"
      rows={of.operators}
      id={(o) => o.uid}
      chosen={open ?? ""}
      columns={[
        {
          name: "operator",
          text: true,
          of: (o) => (
            <a href={operatorLink(of, o)}>
              <Name text={o.uid} />
              <Sinks job={of} of={o} />
            </a>
          ),
        },
        { name: "state", text: true, of: (o) => awaited(of, o) || <State name={o.state} /> },
        { name: "subtasks", of: (o) => o.parallelism },
        { name: "read/s", of: (o) => count(o["read-records-per-second"]) },
        { name: "written/s", of: (o) => count(o["write-records-per-second"]) },
        { name: "busy", of: (o) => percent(o.busy) },
        { name: "busiest subtask", of: (o) => percent(o["most-busy"]) },
        { name: "back pressure", of: (o) => percent(o.backpressured) },
        { name: "behind", of: (o) => (o["lag-ms"] === undefined ? "" : span(o["lag-ms"])) },
        { name: "state size", of: (o) => (o["state-bytes"] ? bytes(o["state-bytes"]) : "") },
      ]}
    />
  );
}
