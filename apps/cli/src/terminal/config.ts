/** Reports whether TERM declares a terminal without support for escape sequences. */
export function isDumbTerminal(): boolean {
  return process.env['TERM'] === 'dumb';
}
