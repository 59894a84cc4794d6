/** Tells a user of the web UI why the connection to a node has closed. `denial` is undefined if it was lost. */
export function describeClosedConnection(denial: string | undefined): string {
  if (denial === undefined) return 'The connection to the node was lost.';
  return `The connection was closed: ${denial.replace(/\.?$/, '.')}`;
}
