const keyOf = (label: string): string => label.replace(/=.*/, '');

/** Returns only what was edited, so that another administrator's change to a different key is not undone. */
export function diffLabels(before: readonly string[], after: readonly string[]): Record<'set' | 'remove', string[]> {
  const kept = new Set(after.map(keyOf));
  return {
    set: after.filter((label) => !before.includes(label)),
    remove: before.map(keyOf).filter((key) => !kept.has(key)),
  };
}

/** Describes each key that both the edit and someone else have changed since `before`, to different values. */
export function listConflicts(before: readonly string[], after: readonly string[], now: readonly string[]): string[] {
  return [...new Set([...before, ...after].map(keyOf))].flatMap((key) => {
    const [old, mine, theirs] = [before, after, now].map((labels) => labels.find((label) => keyOf(label) === key));
    return mine === old || theirs === old || theirs === mine ? [] : theirs ? `set ${theirs}` : `removed ${key}`;
  });
}
