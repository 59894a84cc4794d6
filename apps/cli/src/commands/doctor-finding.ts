/** One line of `xylem doctor`. */
export interface Finding {
  readonly state: 'ok' | 'warn' | 'fail';
  readonly what: string;
  readonly text: string;
}
