/** A web worker that lays out the graph, because that takes seconds for hundreds of operators. */
import { Graph, layout } from "dagre";

export interface Wanted {
  nodes: [id: string, height: number][];
  edges: [from: string, to: string][];
  down: boolean; // from top to bottom, for narrow screens
  width: number; // of a node
}

export type Point = { x: number; y: number };

export interface Layout {
  width: number;
  height: number;
  nodes: Record<string, Point>; // left upper corners
  edges: { from: string; to: string; points: Point[] }[];
}

addEventListener("message", (e: MessageEvent<Wanted>) => {
  const { nodes, edges, down, width } = e.data;
  const g = new Graph();
  g.setGraph({ rankdir: down ? "TB" : "LR", nodesep: down ? 24 : 28, ranksep: down ? 46 : 84, marginx: 4, marginy: 14 });
  g.setDefaultEdgeLabel(() => ({}));
  for (const [n, height] of nodes) {
    g.setNode(n, { width, height });
  }
  for (const [from, to] of edges) {
    g.setEdge(from, to);
  }
  layout(g);
  const corner = (n: string) => ({ x: g.node(n).x - width / 2, y: g.node(n).y - g.node(n).height / 2 });
  const result: Layout = {
    width: g.graph().width,
    height: g.graph().height,
    nodes: Object.fromEntries(g.nodes().map((n) => [n, corner(n)])),
    edges: g.edges().map((e) => ({ from: e.v, to: e.w, points: g.edge(e).points })),
  };
  postMessage(result);
});
