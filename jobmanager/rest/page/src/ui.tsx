/** Parts that several views use. */
import type { ComponentChildren, TargetedEvent } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Hint } from "./api";
import { percent, visible, width } from "./format";
import type { Known } from "./live";
import { Problem } from "./rest";
import { change, useRoute } from "./route";

type Children = { children?: ComponentChildren };

/** isShortcut reports whether a key is meant for the page, and not for a field, a dialog or the browser. */
export function isShortcut(e: KeyboardEvent): boolean {
  const typing = e.target instanceof HTMLElement && e.target.matches("input, textarea, select, dialog *");
  return !typing && !e.ctrlKey && !e.metaKey && !e.altKey;
}

/** Name shows user-supplied text of any length and writing direction. */
export function Name({ text }: { text: string }) {
  return (
    <bdi class="name" title={text}>
      {text || "—"}
    </bdi>
  );
}

/** Data shows a key, a value or a record, with escapes for the characters that can't be seen. */
export function Data({ text }: { text: string }) {
  return (
    <code class="data" dir="ltr">
      {visible(text)}
    </code>
  );
}

const shapes: Record<string, string> = {
  RUNNING: "good",
  FINISHED: "done",
  COMPLETED: "good",
  RECOVERED: "good",
  FAILED: "bad",
  FAILING: "bad",
  CANCELED: "done",
  open: "good",
};

/** State shows the name of a state, with an icon whose shape and colour indicate its kind. */
export function State({ name }: { name: string }) {
  return (
    <span class={`state ${shapes[name] ?? "busy"}`}>
      <i aria-hidden="true" />
      {name.toLowerCase().replaceAll("_", " ")}
    </span>
  );
}

export function Card({ title, aside, children, label }: Children & { title: ComponentChildren; aside?: ComponentChildren; label?: string }) {
  return (
    <section class="card" aria-label={label}>
      <header>
        <h2>{title}</h2>
        {aside}
      </header>
      {children}
    </section>
  );
}

/** Facts shows short values with their names. Those without a value are left out. */
export function Facts({ of }: { of: [name: string, value: ComponentChildren][] }) {
  return (
    <dl class="facts">
      {of
        .filter(([, value]) => value !== null && value !== undefined && value !== "")
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

export interface Column<T> {
  name: string;
  of: (row: T) => ComponentChildren;
  /** Text columns are on the left, numbers on the right. */
  text?: boolean;
}

/** Table shows rows. On narrow screens each row is a block with the names of its columns. */
export function Table<T>({ columns, rows, id, chosen, label }: { columns: Column<T>[]; rows: T[]; id: (row: T) => string; chosen?: string; label: string }) {
  return (
    <table aria-label={label}>
      <thead>
        <tr>
          {columns.map((c) =>
            c.name ? (
              <th key={c.name} class={c.text ? "text" : ""} scope="col">
                {c.name}
              </th>
            ) : (
              <td key="" />
            ),
          )}
        </tr>
      </thead>
      <tbody>
        {rows.map((r) => (
          <tr key={id(r)} class={id(r) === chosen ? "chosen" : ""}>
            {columns.map((c) => (
              <td key={c.name} class={c.text ? "text" : ""} data-name={c.name}>
                {c.of(r)}
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

/** Load shows how a subtask or operator spends its time. */
export function Load({ busy, held, label }: { busy: number; held: number; label?: string }) {
  return (
    <span class="load" role="img" aria-label={label || `busy ${percent(busy)}, back pressure ${percent(held)}`}>
      <i class="busy" style={{ width: width(busy) }} />
      <i class="held" style={{ width: width(Math.min(held, 1 - busy)) }} />
    </span>
  );
}

/** Legend explains the parts of Load. */
export function Legend({ children }: Children) {
  return (
    <p class="legend">
      <span>
        <i class="busy" /> busy
      </span>
      <span>
        <i class="held" /> back pressure
      </span>
      <span>
        <i class="idle" /> idle
      </span>
      {children}
    </p>
  );
}

/** Refusal shows why something can't be shown or done, with what to do about it. */
export function Refusal({ of }: { of: Problem | undefined }) {
  if (!of) {
    return null;
  }
  return (
    <div class="refusal" role="alert">
      {of.message}
      <Hints lines={of.hints} advice={of.advice} />
    </div>
  );
}

/** Hints shows the hints of an error. A hint with a command says what it loses first, and its command can be copied. */
export function Hints({ lines = [], advice = [] }: { lines?: string[] | undefined; advice?: Hint[] | undefined }) {
  const plain = lines.filter((line) => !advice.some((h) => line.endsWith(h.command)));
  return (
    <>
      {plain.map((line) => (
        <span key={line} class="hint">
          {line}
        </span>
      ))}
      {advice.map((h) => (
        <span key={h.command} class="hint">
          {h.loss && <b>{h.loss}; </b>}
          {h.purpose && `${h.purpose}: `}
          <Command text={h.command} />
        </span>
      ))}
    </>
  );
}

/** Warning shows what is wrong with the settings of the cluster. */
export function Warning({ text }: { text: string | undefined }) {
  return text ? <p class="warning">{text}</p> : null;
}

/** Loaded shows its children once the value is known. Until then it shows a loading notice or the error. */
export function Loaded<T>({ of, children }: { of: Known<T>; children: (value: T) => ComponentChildren }) {
  return (
    <>
      <Refusal of={of.problem} />
      {of.value === undefined ? !of.problem && <p class="empty">Loading…</p> : children(of.value)}
    </>
  );
}

/** Command shows a command line, to be copied. */
export function Command({ text }: { text: string }) {
  const [copied, set] = useState(false);
  const copy = async () => {
    await navigator.clipboard?.writeText(text);
    set(true);
    setTimeout(() => set(false), 1500);
  };
  return (
    <span class="command">
      <code>{text}</code>
      {navigator.clipboard && (
        <button type="button" class="plain" onClick={copy} aria-label={`Copy: ${text}`}>
          {copied ? "copied" : "copy"}
        </button>
      )}
    </span>
  );
}

/** Search is a field whose text is in the address. The key / moves to it. */
export function Search({ name = "find", label }: { name?: string; label: string }) {
  const { query } = useRoute();
  return (
    <input
      type="search"
      data-search
      placeholder={label}
      aria-label={label}
      value={query.get(name) ?? ""}
      onInput={(e) => change({ [name]: e.currentTarget.value || undefined }, "replace")}
    />
  );
}

/** Choice is a row of buttons of which one is chosen; the value is in the address. */
export function Choice({ name, of, label }: { name: string; of: [value: string, text: string][]; label: string }) {
  const { query } = useRoute();
  const at = query.get(name) ?? "";
  return (
    <fieldset class="choice">
      <legend class="hidden">{label}</legend>
      {of.map(([value, text]) => (
        <button type="button" key={value} aria-pressed={at === value} onClick={() => change({ [name]: value || undefined }, "replace")}>
          {text}
        </button>
      ))}
    </fieldset>
  );
}

/** Action is a button that asks for confirmation, and shows the equivalent weir command. */
export function Action({
  name,
  title,
  command,
  run,
  children,
  kind = "",
}: Children & {
  name: string;
  title: string;
  command: string;
  run: () => Promise<void>;
  kind?: "" | "main" | "danger";
}) {
  const box = useRef<HTMLDialogElement>(null);
  const [open, setOpen] = useState(false);
  const [problem, setProblem] = useState<Problem>();
  const [busy, setBusy] = useState(false);
  useEffect(() => {
    if (open) {
      box.current?.showModal();
    }
  }, [open]);
  const submit = async (e: TargetedEvent<HTMLFormElement>) => {
    e.preventDefault();
    setBusy(true);
    setProblem(undefined);
    try {
      await run();
      setOpen(false);
    } catch (e) {
      setProblem(
        e instanceof Problem ? e : new Problem("The JobManager does not respond. The request may have taken effect: check that before you repeat it.", 0),
      );
    } finally {
      setBusy(false);
    }
  };
  return (
    <>
      <button type="button" class={kind} onClick={() => setOpen(true)}>
        {name}
      </button>
      {open && (
        <dialog ref={box} onClose={() => setOpen(false)} aria-label={title}>
          <form onSubmit={submit}>
            <h2>{title}</h2>
            {children}
            <p class="same">The same on the command line:</p>
            <Command text={command} />
            <Refusal of={problem} />
            <footer>
              <button type="button" onClick={() => box.current?.close()}>
                Cancel
              </button>
              <button type="submit" class={kind || "main"} disabled={busy}>
                {busy ? "…" : title}
              </button>
            </footer>
          </form>
        </dialog>
      )}
    </>
  );
}
