const shown = new Set<string>();

/**
 * Prints a warning about a setting to standard error. A command may read its settings many times, so repeated warnings
 * are dropped.
 */
export function warnOnce(text: string): void {
  if (shown.has(text)) return;
  shown.add(text);
  process.stderr.write(`warning: ${text}\n`);
}

export function hasWarned(): boolean {
  return shown.size > 0;
}
