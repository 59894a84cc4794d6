/** One line of `xylem doctor`. */
export interface Finding {
  readonly state: 'ok' | 'warn' | 'fail';
  readonly what: string;
  readonly text: string;
}

export function formatFinding({ state, what, text }: Finding): string {
  return `${state.padEnd(4)}  ${what}: ${text}\n`;
}
