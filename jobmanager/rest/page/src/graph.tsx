/** The graph of a job's operators and the record rates between them, with charts of the last hours below. */
import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Flow, OperatorLoad } from "./api";
import { type Box, boxesOf, contains, isUneven, type Link, linksBetween, linksOf, viewOf } from "./boxes";
import { CheckpointStrip } from "./checkpoints";
import { bytes, count, percent, span } from "./format";
import { hasEnded } from "./jobs";
import type { Layout, Point, Rectangle, Wanted } from "./layout";
import { OperatorPanel } from "./operator";
import { RateChart } from "./rates";
import { LastRecovery } from "./recoveries";
import { change, to, useRoute } from "./route";
import { Card, Choice, Legend, Load, Name, State, Table } from "./ui";
import { useZoom, Viewport, ZoomButtons } from "./zoom";

const node = { width: 200, height: 78, lineHeight: 20 };

/** chained returns the uids of the operators that have a line in the box of their chain: its sinks, and all that follow a table. */
function chained(o: OperatorLoad): string[] {
  return o.operators.filter((op) => op.uid !== o.uid && (op.kind === "sink" || viewOf(o))).map((op) => op.uid);
}

/** awaited says what a held source waits for. It is empty for other operators. */
function awaited(job: Flow, o: OperatorLoad): string {
  const sources = new Set(job.holds?.filter((h) => h.held.includes(o.uid)).flatMap((h) => h.awaited));
  return sources.size > 0 ? `waits for ${[...sources].join(", ")}` : "";
}

/** Chained lists the chained operators of a box, and marks those that wait. */
function Chained({ job, of }: { job: Flow; of: OperatorLoad }): VNode {
  return (
    <>
      {chained(of).map((uid) => (
        <span key={uid} class="chained">
          → <Name text={uid} />
          {job.waits?.some((w) => w.uid === uid) && <b> waits</b>}
        </span>
      ))}
    </>
  );
}

/** Shown is what the graph and the table show of a job. */
interface Shown {
  job: Flow;
  boxes: Box[];
  links: Link[];
  /** The uid of the chain whose details are below. */
  chosen: string | null;
  /** The joins and groupings that show their stages. */
  open: Box[];
}

/** openUIDs returns the uids of the open boxes in an address. Slashes separate them, because no uid contains one. */
function openUIDs(query: URLSearchParams): string[] {
  return query.get("open")?.split("/") ?? [];
}

function useShown(job: Flow): Shown {
  const { query } = useRoute();
  const links = linksOf(job);
  const boxes = boxesOf(job, links);
  const open = openUIDs(query);
  return { job, boxes, links, chosen: query.get("operator"), open: boxes.filter((b) => b.stages && open.includes(b.uid)) };
}

/** toggle opens or closes a join or grouping. */
function toggle({ open }: Shown, box: Box): void {
  const next = open.includes(box) ? open.filter((b) => b !== box) : [...open, box];
  change({ open: next.map((b) => b.uid).join("/") }, "replace");
}

/** operatorLink returns the address of the details of a chain. It keeps the form of the graph and its open boxes, and opens those given. */
function operatorLink(job: Flow, uid: string, opens: Box[] = []): string {
  const query = new URLSearchParams(location.hash.split("?")[1]);
  const open = new Set([...openUIDs(query), ...opens.map((b) => b.uid)]);
  return to(["jobs", job.id], { operator: uid, as: query.get("as") ?? undefined, open: [...open].join("/") });
}

/** revealingLink is operatorLink for a chain that may be a stage of a closed box. */
export function revealingLink(job: Flow, uid: string): string {
  const around = boxesOf(job, []).filter((b) => b.stages && contains(b, uid));
  return operatorLink(job, uid, around);
}

export function GraphView({ of }: { of: Flow }): VNode {
  const asTable = useRoute().query.get("as") === "table";
  const shown = useShown(of);
  const narrow = useNarrow();
  const layout = useLayout(shown, narrow);
  const zoom = useZoom(layout);
  const chosen = of.operators.find((o) => o.uid === shown.chosen);
  return (
    <>
      <Card
        title="Operators"
        label="Operators"
        aside={
          <div class="tools">
            {!asTable && <ZoomButtons of={zoom} />}
            <Choice
              name="as"
              label="Form"
              of={[
                ["", "Graph"],
                ["table", "Table"],
              ]}
            />
          </div>
        }
      >
        {asTable && <Operators of={shown} />}
        {!asTable && !layout && <p class="empty">Placing the operators…</p>}
        {!asTable && layout && (
          <Viewport zoom={zoom} size={layout}>
            <Graph of={shown} layout={layout} />
          </Viewport>
        )}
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

/** note returns the extra text in a box, such as its lag or the size of its state. */
function note(o: Box): string {
  const parts = o.stages ? [viewOf(o)] : [];
  if (o["pending-records"]) {
    parts.push(`${count(o["pending-records"])} to read`);
  }
  if (o.kind === "source" && o["lag-ms"] !== undefined) {
    parts.push(`${span(o["lag-ms"])} behind`);
  }
  if (o["state-bytes"] > 0) {
    parts.push(`${bytes(o["state-bytes"])} in memory`);
  }
  return parts.join(" · ") || (o.operators.length > 1 && !viewOf(o) ? `with ${o.operators.length - 1} more in its chain` : o.kind);
}

function frameID(box: Box): string {
  return `frame${box.id}`;
}

/** drawn returns the nodes of the graph, which has the stages in place of each open box. */
function drawn(boxes: Box[], open: Box[]): Box[] {
  return boxes.flatMap((b) => (open.includes(b) ? (b.stages ?? []) : [b]));
}

function position(at: Rectangle): Record<string, string> {
  return { left: `${at.x}px`, top: `${at.y}px`, width: `${at.width}px`, height: `${at.height}px` };
}

function Graph({ of, layout }: { of: Shown; layout: Layout }): VNode {
  const open = of.boxes.filter((b) => layout.places[frameID(b)]); // it differs from of.open until the next layout is ready
  useLayoutEffect(() => {
    document.querySelector(".enlarged .stages:has(:focus)")?.scrollIntoView({ block: "nearest", inline: "nearest" }); // a new layout moves the box
  }, [layout]);
  return (
    <>
      <svg width={layout.width} height={layout.height} aria-hidden="true">
        {linksBetween(drawn(of.boxes, open), of.links).map((link) => {
          const id = `${link.from.id}-${link.to.id}`;
          return <Edge key={id} of={link} from={layout.places[link.from.id]} to={layout.places[link.to.id]} points={layout.edges[id]} down={layout.down} />;
        })}
      </svg>
      {of.boxes.map((box) =>
        box.stages ? <Stages key={box.id} shown={of} of={box} layout={layout} /> : <Chain key={box.id} shown={of} of={box} layout={layout} />,
      )}
    </>
  );
}

interface Placed {
  shown: Shown;
  of: Box;
  layout: Layout;
}

/** Chain draws a chain of operators as a link to its details. */
function Chain({ shown, of, layout }: Placed): VNode | null {
  const at = layout.places[of.id];
  if (!at) {
    return null;
  }
  return (
    <a
      class={`node ${shown.job.limit.uid === of.uid ? "limit" : ""}`}
      aria-current={shown.chosen === of.uid ? "true" : undefined}
      href={operatorLink(shown.job, of.uid)}
      onKeyDown={(e) => navigate(e, shown, of)}
      style={position(at)}
    >
      <Operator of={of} ended={hasEnded(shown.job)} awaits={awaited(shown.job, of)} />
      <Chained job={shown.job} of={of} />
    </a>
  );
}

/** Stages draws a join or grouping. Its button is the closed box, and then the title of the frame around the stages, so it keeps the focus. */
function Stages({ shown, of, layout }: Placed): VNode | null {
  const frame = layout.places[frameID(of)];
  const at = frame ?? layout.places[of.id];
  if (!at) {
    return null;
  }
  return (
    <div class={frame ? "stages frame" : "stages"} style={position(at)}>
      <button
        type="button"
        class={frame ? "" : `node ${contains(of, shown.job.limit.uid) ? "limit" : ""}`}
        aria-expanded={frame !== undefined}
        aria-current={!frame && contains(of, shown.chosen) ? "true" : undefined}
        data-box={of.id}
        onClick={() => toggle(shown, of)}
        onKeyDown={(e) => navigate(e, shown, of)}
      >
        {frame ? <Title of={of} /> : <Operator of={of} ended={hasEnded(shown.job)} awaits="" />}
        {!frame && <Chained job={shown.job} of={of} />}
      </button>
      {frame && (
        <div style={{ left: `${-frame.x}px`, top: `${-frame.y}px` }}>
          {of.stages?.map((stage) => (
            <Chain key={stage.id} shown={shown} of={stage} layout={layout} />
          ))}
        </div>
      )}
    </div>
  );
}

/** Title names a box. A join or grouping has the name from the program. Of the uid of a stage, the end is never cut off. */
function Title({ of }: { of: Box }): VNode {
  const [, owner, stage] = (viewOf(of) && /^(.*)(#.*)$/.exec(of.uid)) || [];
  return (
    <span class={stage ? "title stage" : "title"}>
      <Name text={of.stages ? of.operators[0]?.name || of.uid : (owner ?? of.uid)} />
      {stage}
    </span>
  );
}

/** Operator renders the content of a box. A graph may have hundreds, so a box is only rendered again when it changes. */
function Operator({ of, ended, awaits }: { of: Box; ended: boolean; awaits: string }): VNode {
  const well = of.state === "RUNNING" || of.state === "FINISHED" || ended;
  const text = well ? awaits || note(of) : of.state;
  const [busy, held] = [Math.round(100 * of.busy) / 100, Math.round(100 * of.backpressured) / 100];
  return useMemo(
    () => (
      <>
        <span class="first">
          <Title of={of} />
          <span class="times">× {of.parallelism}</span>
        </span>
        <span class="second">
          {well ? (
            <span class={awaits ? "" : "detail"} title={text}>
              {text}
            </span>
          ) : (
            <State name={text} />
          )}
          {isUneven(of) && <b class="uneven"> uneven</b>}
        </span>
        <Load busy={busy} held={awaits ? 1 : held} label={awaits} />
      </>
    ),
    [of.uid, of.parallelism, text, well, awaits, busy, held, isUneven(of)],
  );
}

/** ends are the middles of the two sides that an edge connects. */
function ends(from: Rectangle, to: Rectangle, down: boolean): [Point, Point] {
  return down
    ? [
        { x: from.x + from.width / 2, y: from.y + from.height },
        { x: to.x + to.width / 2, y: to.y },
      ]
    : [
        { x: from.x + from.width, y: from.y + from.height / 2 },
        { x: to.x, y: to.y + to.height / 2 },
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

interface Course {
  of: Link;
  from: Rectangle | undefined;
  to: Rectangle | undefined;
  points: Point[] | undefined;
  down: boolean;
}

/** Edge draws the connection between two boxes, wider for a higher record rate. It is only rendered again when it changes. */
function Edge({ of, from, to, points, down }: Course): VNode | null {
  const text = of.rate ? `${count(of.rate)}/s` : "";
  const width = of.rate ? Math.min(8, Math.round(2 + 2 * Math.log10(of.rate + 1)) / 2) : 1.5;
  const waits = (of.from.stages?.at(-1) ?? of.from).backpressured > 0.2; // the other stages wait for a stage
  return useMemo(() => {
    if (!from || !to || !points) {
      return null;
    }
    const inner = points.length > 3 ? points.slice(1, -1) : [];
    const [first, last] = ends(from, to, down);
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

/** navigate handles a key on a box. An arrow moves the focus. Escape closes the details, or else the frame that has the focus. */
function navigate(e: KeyboardEvent, shown: Shown, box: Box): void {
  const way = { ArrowLeft: { x: -1, y: 0 }, ArrowRight: { x: 1, y: 0 }, ArrowUp: { x: 0, y: -1 }, ArrowDown: { x: 0, y: 1 } }[e.key];
  const frame = shown.open.find((b) => contains(b, box.uid));
  if (way) {
    e.preventDefault();
    nearest(e.currentTarget as HTMLElement, way)?.focus();
  } else if (e.key === "Escape" && shown.chosen) {
    change({ operator: undefined });
  } else if (e.key === "Escape" && frame) {
    document.querySelector<HTMLElement>(`[data-box="${frame.id}"]`)?.focus();
    toggle(shown, frame);
  }
}

/** nearest returns the box or title that is next to an element in a direction. */
function nearest(from: HTMLElement, way: Point): HTMLElement | undefined {
  const at = from.getBoundingClientRect();
  let best: HTMLElement | undefined;
  let least = Number.POSITIVE_INFINITY;
  for (const other of document.querySelectorAll<HTMLElement>(".graph :is(a, button)")) {
    const p = other.getBoundingClientRect();
    const along = (p.x - at.x) * way.x + (p.y - at.y) * way.y;
    const across = Math.abs((p.x - at.x) * way.y) + Math.abs((p.y - at.y) * way.x);
    if (along > 1 && along + 2 * across < least) {
      least = along + 2 * across;
      best = other;
    }
  }
  return best;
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

const layouts = new Map<string, Layout>();

/** useLayout has a web worker compute the positions of the nodes, once for each shape of the graph. Meanwhile it returns the layout before. */
function useLayout({ boxes, links, open }: Shown, down: boolean): Layout | undefined {
  const nodes = drawn(boxes, open);
  const wanted: Wanted = {
    nodes: nodes.map((o) => [String(o.id), node.height + node.lineHeight * chained(o).length]),
    edges: linksBetween(nodes, links).map((l) => [String(l.from.id), String(l.to.id)]),
    frames: open.map((b) => [frameID(b), (b.stages ?? []).map((s) => String(s.id))]),
    down,
    width: node.width,
  };
  const key = JSON.stringify(wanted);
  const [, done] = useState(0);
  useEffect(() => {
    if (layouts.has(key) || nodes.length === 0) {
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
  const latest = useRef<Layout>(undefined);
  latest.current = layouts.get(key) ?? latest.current;
  return latest.current;
}

/** Operators shows the boxes as a table. The stages of an open box follow its row. */
function Operators({ of }: { of: Shown }): VNode {
  const name = (o: Box): VNode => (
    <>
      <Title of={o} />
      <Chained job={of.job} of={o} />
    </>
  );
  return (
    <Table
      label="Operators"
      rows={of.boxes.flatMap((b): Box[] => (of.open.includes(b) ? [b, ...(b.stages ?? [])] : [b]))}
      id={(o) => (o.stages ? `/${o.uid}` : o.uid)}
      chosen={of.chosen ?? ""}
      columns={[
        {
          name: "operator",
          text: true,
          of: (o) =>
            o.stages ? (
              <button type="button" class="link" aria-expanded={of.open.includes(o)} onClick={() => toggle(of, o)}>
                {name(o)}
              </button>
            ) : (
              <a class={of.boxes.includes(o) ? "" : "indented"} href={operatorLink(of.job, o.uid)}>
                {name(o)}
              </a>
            ),
        },
        { name: "state", text: true, of: (o) => awaited(of.job, o) || <State name={o.state} /> },
        { name: "subtasks", of: (o) => o.parallelism },
        { name: "read/s", of: (o) => count(o["read-records-per-second"]) },
        { name: "written/s", of: (o) => count(o["write-records-per-second"]) },
        { name: "busy", of: (o) => percent(o.busy) },
        { name: "busiest subtask", of: (o) => percent(o["most-busy"]) },
        { name: "back pressure", of: (o) => percent(o.backpressured) },
        { name: "behind", of: (o) => (o["lag-ms"] === undefined ? "" : span(o["lag-ms"])) },
        { name: "state in memory", of: (o) => (o["state-bytes"] ? bytes(o["state-bytes"]) : "") },
      ]}
    />
  );
}
