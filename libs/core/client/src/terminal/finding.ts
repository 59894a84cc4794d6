/** One line of `xylem doctor`. */
export interface Finding {
  readonly state: 'ok' | 'warn' | 'fail';
  readonly what: string;
  readonly text: string;
  /** The ID in the table of problems, if this is a problem of the deployment. */
  readonly problem?: string;
}

export function formatFinding({ state, what, text }: Finding): string {
  // Programs select the findings about a site by `leaf` in the JSON output.
  return `${state.padEnd(4)}  ${what.replace(/^leaf /, 'site ')}: ${text}\n`;
}
