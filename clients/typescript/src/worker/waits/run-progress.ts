// Where a handler is among its steps. Unnamed waits have nothing else by which to recognise themselves.

/** The place from which a step or a wait was called. */
export interface Place {
  /** The step that ended last. */
  readonly after: string | null;
  /** A note for each unnamed signal wait that was just passed. The name of the next step is saved under each. */
  readonly nextNotes: string[];
}

export class RunProgress {
  #place: Place = { after: null, nextNotes: [] };
  /** Each step that has ended, with the number of those before it. */
  readonly #passed = new Map<string, number>();

  get place(): Place {
    return this.#place;
  }

  /** Tells which steps had ended at the time of this call. */
  passedSoFar(): { has: (step: string) => boolean; all: () => string[] } {
    const count = this.#passed.size;
    return {
      has: (step) => (this.#passed.get(step) ?? Infinity) < count,
      all: () => [...this.#passed.keys()].slice(0, count),
    };
  }

  /** `ended` must be the promise that the handler gets. */
  overStep<T>(name: string, ended: Promise<T>): Promise<T> {
    const { nextNotes } = this.#place;
    return whenPassed(ended, () => {
      if (!this.#passed.has(name)) this.#passed.set(name, this.#passed.size);
      this.#place = { after: name, nextNotes };
    });
  }

  /** A branch goes on from where it began to wait, whatever the others have passed meanwhile. */
  overWait<T>(begin: (place: Place) => Promise<T>): Promise<T> {
    const place = { after: this.#place.after, nextNotes: [...this.#place.nextNotes] };
    return whenPassed(begin(place), () => (this.#place = place));
  }
}

/** As the promise's first reaction, `move` runs just before the branch that awaits it, so that branch sees its own place. */
function whenPassed<T>(promise: Promise<T>, move: () => void): Promise<T> {
  promise.then(move, () => undefined);
  return promise;
}
