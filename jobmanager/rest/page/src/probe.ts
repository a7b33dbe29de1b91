/** A web worker that receives a list of origins, and posts the first one at which a JobManager responds. See failover.ts. */

const timeout = 2000; // ms for each origin

addEventListener("message", async (e: MessageEvent<string[]>) => {
  for (const origin of e.data) {
    try {
      await fetch(`${origin}/livez`, { mode: "no-cors", signal: AbortSignal.timeout(timeout) });
      postMessage(origin);
      return;
    } catch {
      // That JobManager is gone too, or the content security policy does not allow it.
    }
  }
});

postMessage(null); // tells the page that this script has been loaded
