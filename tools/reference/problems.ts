import { PROBLEMS, formatTitle } from '@xylem/status/problems';
import { code, table } from './markdown.ts';

const SURFACES = [
  ['doctor', '`doctor`'],
  ['production', '`--production`'],
  ['overview', 'Overview'],
  ['notifications', 'notifications'],
] as const;

export function problemsPage(): readonly string[] {
  const rows = Object.entries(PROBLEMS).map(([id, { title, remedy, omittedFrom = {} }]) => {
    const shown = SURFACES.filter(([surface]) => omittedFrom[surface] === undefined).map(([, name]) => name);
    return [code(id), formatTitle(title, 1), remedy, shown.length === SURFACES.length ? 'all' : shown.join(', ')];
  });
  return [
    '# Problems',
    "`xylem doctor`, `xylem doctor --production`, the web UI's Overview and [notifications](../operate/notifications.md) report these problems of a deployment. The ID is the field `problem` in `xylem doctor --json` and in webhooks. `xylem doctor` also checks the machine on which it runs: its login, its services and its ports.",
    table(['ID', 'Example', 'Remedy', 'Reported by'], rows),
  ];
}
