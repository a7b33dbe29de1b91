/** A web worker that lays out the graph, because that takes seconds for hundreds of operators. */
import { Graph, layout } from "dagre";

export interface Wanted {
  nodes: [id: string, height: number][];
  edges: [from: string, to: string][];
  frames: [id: string, nodes: string[]][]; // each keeps its nodes together, and the others out
  down: boolean; // from top to bottom, for narrow screens
  width: number; // of a node
}

export type Point = { x: number; y: number };
export type Size = { width: number; height: number };

/** Rectangle has the position of its left upper corner. */
export type Rectangle = Point & Size;

export interface Layout extends Size {
  down: boolean;
  places: Record<string, Rectangle>; // of the nodes and the frames
  edges: Record<string, Point[]>; // by "from-to"
}

addEventListener("message", (e: MessageEvent<Wanted>) => {
  const { nodes, edges, frames, down, width } = e.data;
  const marginy = frames.length > 0 ? 20 : 14; // the title of a frame is on its upper border
  const g = new Graph({ compound: true });
  g.setGraph({ rankdir: down ? "TB" : "LR", nodesep: down ? 24 : 28, ranksep: down ? 46 : 84, marginx: 4, marginy });
  g.setDefaultEdgeLabel(() => ({}));
  for (const [n, height] of nodes) {
    g.setNode(n, { width, height });
  }
  for (const [frame, members] of frames) {
    g.setNode(frame, {});
    for (const n of members) {
      g.setParent(n, frame);
    }
  }
  for (const [from, to] of edges) {
    g.setEdge(from, to);
  }
  layout(g);
  const place = ({ x, y, width, height }: Rectangle): Rectangle => ({ x: x - width / 2, y: y - height / 2, width, height });
  const result: Layout = {
    width: g.graph().width,
    height: g.graph().height,
    down,
    places: Object.fromEntries(g.nodes().map((n) => [n, place(g.node(n))])),
    edges: Object.fromEntries(g.edges().map((e) => [`${e.v}-${e.w}`, g.edge(e).points])),
  };
  postMessage(result);
});
