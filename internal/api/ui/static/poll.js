// Repeats a request for as long as a view is open.

const interval = 2000;
const maxInterval = 10_000;
const pauseFactor = 50;

// A Poller calls load again and again, and passes each result or error to show. load gets an AbortSignal. After a
// costly request it pauses longer, so that an open page adds little to a busy node.
export class Poller {
  #load;
  #show;
  #steady;
  #timer;
  #round; // aborts the request, which would otherwise keep one of the few connections that a browser opens

  // A steady poller keeps its pace, and goes on while the tab is hidden.
  constructor(load, show, { steady = false } = {}) {
    this.#load = load;
    this.#show = show;
    this.#steady = steady;
    document.addEventListener("visibilitychange", this.refresh);
    this.refresh();
  }

  refresh = async () => {
    clearTimeout(this.#timer);
    this.#round?.abort();
    const { signal } = (this.#round = new AbortController());
    if (!this.#load || (document.hidden && !this.#steady)) return;
    const began = performance.now();
    const [result, error] = await this.#load(signal).then((result) => [result, null], (error) => [null, error]);
    if (signal.aborted) return;
    const pause = this.#steady || error ? 0 : Math.min(pauseFactor * (performance.now() - began), maxInterval);
    this.#timer = setTimeout(this.refresh, Math.max(pause, interval));
    this.#show(result, error);
  };

  stop() {
    document.removeEventListener("visibilitychange", this.refresh);
    this.#load = null;
    this.refresh();
  }
}
