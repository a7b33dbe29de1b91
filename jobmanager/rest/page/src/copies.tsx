/** Whether the standby copies of a job cover the loss of each host. */
import type { Copies, UncoveredHost } from "./api";
import { plural } from "./format";
import { Name } from "./ui";

/** shownHosts is the number of hosts that are visible for each reason. The others are folded away. */
const shownHosts = 3;

/** CopiesView shows the coverage. A job that is not running may have no hosts, so an empty list does not mean that it is covered. */
export function CopiesView({ of, running }: { of: Copies; running: boolean }) {
  const hosts = of.uncovered ?? [];
  if (hosts.length === 0) {
    return (
      <aside class="copies" aria-label="Standby copies">
        <p class={running ? "state good" : "state busy"}>
          <i aria-hidden="true" />
          {of.text}
        </p>
      </aside>
    );
  }
  return (
    <aside class="copies limits uncovered" aria-label="Standby copies">
      <p>
        <b>{of.text}</b>
      </p>
      {[...new Set(hosts.map((h) => h.reason))].map((reason) => {
        const same = hosts.filter((h) => h.reason === reason);
        return (
          <div key={reason}>
            <Hosts of={same.slice(0, shownHosts)} />
            {same.length > shownHosts && (
              <details>
                <summary>{plural(same.length - shownHosts, "more host")} for the same reason</summary>
                <Hosts of={same.slice(shownHosts)} />
              </details>
            )}
          </div>
        );
      })}
    </aside>
  );
}

function Hosts({ of }: { of: UncoveredHost[] }) {
  return (
    <ul>
      {of.map((h) => (
        <li key={h.host}>
          <strong>
            <Name text={h.host} />
          </strong>{" "}
          <code>{h.reason}</code> {h.text}
        </li>
      ))}
    </ul>
  );
}
