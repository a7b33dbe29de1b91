/** A viewport that fits its content into the window, until the user chooses a scale. */
import type { ComponentChildren, RefObject, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Point, Size } from "./layout";
import { isShortcut } from "./ui";

/** Zoom is the state of a viewport, which its buttons share. */
export interface Zoom {
  scale: number;
  /** The scale at which all of the content is visible. It is at most 1. */
  fitting: number;
  /** The space that the window has for the viewport. */
  room: Size;
  setRoom: (room: Size) => void;
  /** Sets the scale, and keeps the content at a point of the window in place: by default that in the middle of the viewport. */
  set: (scale: number, around?: Point) => void;
  viewport: RefObject<HTMLDivElement | null>;
}

const largest = 2;
const step = 1.4;

/** margin is the distance in pixels between a viewport and the end of the window. */
const margin = 8;

/** slack is the height in pixels that may stay unused. Otherwise the scale would change each time that a line of figures above wraps or stops wrapping. */
const slack = 32;

/** readable is the lowest scale at which small text can be read. Below it, the content has the class "overview". */
const readable = 0.62;

/** useZoom returns the state of a viewport for content of this size. */
export function useZoom(content: Size | undefined): Zoom {
  const viewport = useRef<HTMLDivElement>(null);
  const [room, setRoom] = useState<Size>({ width: 0, height: 0 });
  const [chosen, choose] = useState<number>();
  const fitting = content && room.width > 0 ? Math.min(1, room.width / content.width, room.height / content.height) : 1;
  const scale = Math.max(fitting, chosen ?? 0);
  const rescroll = useRef<() => void>(undefined);
  useLayoutEffect(() => {
    rescroll.current?.();
    rescroll.current = undefined;
  }, [chosen]);
  const set = (next: number, around?: Point): void => {
    const outer = viewport.current;
    const inner = outer?.firstElementChild;
    if (outer && inner) {
      const before = inner.getBoundingClientRect();
      const at = around ?? middle(outer);
      rescroll.current = () => {
        const after = inner.getBoundingClientRect();
        const grown = after.width / before.width;
        scrollBy(outer, after.x + (at.x - before.x) * grown - at.x, after.y + (at.y - before.y) * grown - at.y);
      };
    }
    choose(next > fitting * 1.01 ? Math.min(largest, next) : undefined); // the margin is for rounding
  };
  return { scale, fitting, room, setRoom, set, viewport };
}

/** middle returns the point of the window that is in the middle of an element. */
function middle(e: Element): Point {
  const { x, y, width, height } = e.getBoundingClientRect();
  return { x: x + width / 2, y: y + height / 2 };
}

/** pageZoom returns the pixels of the window for each pixel of an element. The style sheet enlarges the page on large screens. */
function pageZoom(e: HTMLElement): number {
  return e.currentCSSZoom ?? 1;
}

/** scrollBy scrolls an element by pixels of the window. */
function scrollBy(e: HTMLElement, x: number, y: number): void {
  e.scrollBy(x / pageZoom(e), y / pageZoom(e));
}

/** roomOf returns the space for a viewport: its width, and the height from its top to the end of the window before any scrolling. */
function roomOf(viewport: HTMLElement): Size {
  const { top, width } = viewport.getBoundingClientRect();
  const rest = innerHeight - (top + scrollY);
  // If the text above fills most of the window, the user has to scroll to the viewport anyway.
  const height = rest > innerHeight / 3 ? rest : 0.8 * innerHeight;
  return { width: Math.floor(width / pageZoom(viewport)), height: Math.floor(height / pageZoom(viewport)) - margin };
}

/** useRoom keeps the room of a viewport current. */
function useRoom({ viewport, room, setRoom }: Zoom): void {
  useLayoutEffect(() => {
    const measure = (): void => {
      const now = viewport.current && roomOf(viewport.current);
      if (now && (now.width !== room.width || now.height < room.height || now.height > room.height + slack)) {
        setRoom(now);
      }
    };
    measure();
    const watch = new ResizeObserver(() => requestAnimationFrame(measure)); // text above the viewport comes and goes
    watch.observe(document.body);
    addEventListener("resize", measure);
    return () => {
      watch.disconnect();
      removeEventListener("resize", measure);
    };
  }, [room]);
}

/** useZoomKeys handles the keys + - 0, which keep the focused part of the content in place. */
function useZoomKeys({ viewport, scale, set }: Zoom): void {
  useLayoutEffect(() => {
    const pressed = (e: KeyboardEvent): void => {
      const next = { "+": scale * step, "=": scale * step, "-": scale / step, "0": 0 }[e.key];
      if (next !== undefined && isShortcut(e)) {
        const focused = viewport.current?.querySelector(":focus");
        set(next, focused ? middle(focused) : undefined);
      }
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  });
}

/** ZoomButtons change the scale of a viewport. */
export function ZoomButtons({ of }: { of: Zoom }): VNode {
  return (
    <fieldset class="choice">
      <legend class="hidden">Zoom</legend>
      <button type="button" aria-label="Zoom out" title="Zoom out (key: -)" onClick={() => of.set(of.scale / step)}>
        −
      </button>
      <button type="button" aria-label="Zoom in" title="Zoom in (key: +, or Ctrl and the wheel)" onClick={() => of.set(of.scale * step)}>
        +
      </button>
      <button type="button" aria-pressed={of.scale === 1 && of.fitting < 1} onClick={() => of.set(1)}>
        100 %
      </button>
      <button type="button" aria-pressed={of.scale === of.fitting} title="Show the whole graph (key: 0)" onClick={() => of.set(0)}>
        Fit
      </button>
    </fieldset>
  );
}

/** Viewport shows its children at the scale of zoom. Ctrl with the wheel, or a pinch on a touchpad, changes that, and a drag scrolls. */
export function Viewport({ zoom, size, children }: { zoom: Zoom; size: Size; children: ComponentChildren }): VNode {
  const { scale, viewport, room } = zoom;
  const enlarged = scale > zoom.fitting;
  useRoom(zoom);
  useZoomKeys(zoom);
  const wheel = (e: WheelEvent): void => {
    if (e.ctrlKey || e.metaKey) {
      e.preventDefault();
      // A touchpad sends many small distances, and a notch of a wheel a large one.
      zoom.set(scale * step ** Math.max(-1, Math.min(1, -e.deltaY / 40)), { x: e.clientX, y: e.clientY });
    }
  };
  return (
    <div
      class={enlarged ? "graph enlarged" : "graph"}
      ref={viewport}
      style={{ "--room": `${room.height}px`, "--scale": scale }}
      onWheel={wheel}
      onPointerDown={enlarged ? drag : undefined}
    >
      <div style={{ width: `${size.width * scale}px`, height: `${size.height * scale}px` }}>
        <div class={scale < readable ? "overview" : ""} style={{ width: `${size.width}px`, height: `${size.height}px` }}>
          {children}
        </div>
      </div>
    </div>
  );
}

/** drag scrolls a viewport with the mouse until its button is released. Fingers scroll it without help. */
function drag(down: PointerEvent): void {
  const viewport = down.currentTarget as HTMLElement;
  const onBackground = down.target !== viewport && !(down.target as Element).closest("a, button"); // the scroll bars are part of the viewport
  if (down.pointerType !== "mouse" || down.button !== 0 || !onBackground) {
    return;
  }
  let last = down;
  const moved = (e: PointerEvent): void => {
    scrollBy(viewport, last.clientX - e.clientX, last.clientY - e.clientY);
    last = e;
  };
  viewport.setPointerCapture(down.pointerId);
  viewport.addEventListener("pointermove", moved);
  viewport.addEventListener("lostpointercapture", () => viewport.removeEventListener("pointermove", moved), { once: true });
}
