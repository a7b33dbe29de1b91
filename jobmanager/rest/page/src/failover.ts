/**
 * When the JobManager that served the page is gone, the page moves to another one.
 *
 * The page's content security policy allows requests to its own origin only. A web worker has the policy that came with its
 * script, and that one allows the JobManagers of that moment. So a worker probes the JobManagers, and the page loads a new
 * worker when they change. The page itself must not be reloaded for a new policy: JobManagers change during a failover, and a
 * reload to which no JobManager responds leaves the tab blank.
 */
import { hasToken, listedIn, request } from "./rest";

/** pollInterval is the time in ms between two requests for the list of JobManagers. A JobManager refreshes its list as often. */
const pollInterval = 5000;

/** prober is the current worker, with the origins that its policy allows. */
let prober: { worker: Worker; origins: string[] } | undefined;

/** followJobManagers keeps the worker up to date for as long as the page is open. */
export async function followJobManagers(): Promise<void> {
  for (;;) {
    try {
      await updateProber();
    } catch {
      // The JobManager does not respond, so the previous worker stays in use.
    }
    await new Promise((done) => setTimeout(done, pollInterval));
  }
}

/** updateProber loads a new worker if a JobManager has joined. One that has left is no reason, because it may come back. */
async function updateProber(): Promise<void> {
  // The list must be the one from which the worker's policy is made. /live has that of the leader, and only as of its start.
  const response = await request("HEAD", "/livez", { signal: AbortSignal.timeout(pollInterval) });
  const origins = listedIn(response)?.map((at) => `${location.protocol}//${at}`) ?? [];
  if (origins.every((origin) => prober?.origins.includes(origin))) {
    return;
  }
  const worker = new Worker(new URL("page/probe.js", document.baseURI), { type: "module" });
  await new Promise((loaded, failed) => {
    worker.onmessage = loaded;
    worker.onerror = failed;
  });
  prober?.worker.terminate();
  prober = { worker, origins };
}

/**
 * failOver opens the page at another JobManager that responds, if stillLost returns true by then. That is impossible with a
 * token, which is stored per origin.
 */
export function failOver(stillLost: () => boolean): void {
  if (prober === undefined || hasToken()) {
    return;
  }
  prober.worker.onmessage = (e: MessageEvent<string>) => {
    if (stillLost()) {
      location.replace(`${e.data}/${location.hash}`);
    }
  };
  prober.worker.postMessage(prober.origins.filter((origin) => origin !== location.origin));
}
