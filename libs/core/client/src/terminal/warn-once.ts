const shown = new Set<string>();

/** Warns about a setting on standard error. A command may read its settings many times, so repeats are dropped. */
export function warnOnce(text: string): void {
  if (shown.has(text)) return;
  shown.add(text);
  process.stderr.write(`warning: ${text}\n`);
}
