/**
 * When the JobManager that served the page is gone, the page moves to another one.
 *
 * The page's content security policy allows requests to its own origin only. A web worker has the policy that came with its
 * script, and that one allows the JobManagers of that moment. So a worker probes the JobManagers, and the page loads a new
 * worker when they change. The page itself must not be reloaded for a new policy: JobManagers change during a failover, and a
 * reload to which no JobManager responds leaves the tab blank.
 */
import { hasToken, jobManagers } from "./rest";

let prober: Worker | undefined;
/** The list of JobManagers for which the latest worker was requested. */
let requested = "";

/** updateProber loads a new worker if the JobManagers have changed. The previous worker is used until that has succeeded. */
export function updateProber(): void {
  const all = jobManagers.join(" ");
  if (all === requested) {
    return;
  }
  requested = all;
  const worker = new Worker(new URL("page/probe.js", document.baseURI), { type: "module" });
  worker.onerror = () => {
    requested = "";
  };
  worker.onmessage = () => {
    worker.onmessage = null;
    prober?.terminate();
    prober = worker;
  };
}

/**
 * failOver opens the page at another JobManager that responds, if stillLost returns true by then. That is impossible with a
 * token, which is stored per origin.
 */
export function failOver(stillLost: () => boolean): void {
  if (prober === undefined || hasToken()) {
    return;
  }
  prober.onmessage = (e: MessageEvent<string>) => {
    if (stillLost()) {
      location.replace(`${e.data}/${location.hash}`);
    }
  };
  const origins = jobManagers.map((at) => `${location.protocol}//${at}`);
  prober.postMessage(origins.filter((origin) => origin !== location.origin));
}
