/** Runs a computation that yields between its steps to the end, without a pause. */
export function finishSteps<Result>(steps: Iterator<void, Result>): Result {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}
