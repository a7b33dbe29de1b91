/** The part of dagre that layout.ts uses. */
declare module "dagre" {
  export class Graph {
    constructor(options: { compound: boolean });
    setGraph(label: { rankdir: "LR" | "TB"; nodesep: number; ranksep: number; marginx: number; marginy: number }): void;
    setDefaultEdgeLabel(label: () => object): void;
    setNode(id: string, label: { width?: number; height?: number }): void;
    setParent(id: string, parent: string): void;
    setEdge(from: string, to: string): void;
    graph(): { width: number; height: number };
    nodes(): string[];
    node(id: string): { x: number; y: number; width: number; height: number };
    edges(): { v: string; w: string }[];
    edge(e: { v: string; w: string }): { points: { x: number; y: number }[] };
  }
  export function layout(g: Graph): void;
}

declare module "*.css";
