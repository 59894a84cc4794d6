import { once } from 'node:events';
import type { CompatibilityDeployment } from './site.ts';

/** Commands with `--json`. */
const COMMANDS = [
  { name: 'status', args: [], isAdmin: false },
  { name: 'ls', args: [], isAdmin: false },
  { name: 'top', args: [], isAdmin: false },
  { name: 'publish ls', args: [], isAdmin: false },
  { name: 'tokens add', args: ['--leaf', 'oslo'], isAdmin: true },
  { name: 'tokens ls', args: [], isAdmin: true },
  { name: 'identities ls', args: [], isAdmin: true },
  { name: 'ca status', args: [], isAdmin: true },
  { name: 'users ls', args: [], isAdmin: true },
  { name: 'policy history', args: [], isAdmin: true },
  { name: 'policy check', args: ['alice', 'web.berlin:80'], isAdmin: true },
];

/** Runs every JSON command while a connection is open. Returns lines such as `users ls: .users[].name string`. */
export async function jsonFields(site: CompatibilityDeployment): Promise<readonly string[]> {
  const connection = site.spawnXylem(['connect', 'web.berlin:80']);
  const closed = once(connection, 'close');
  connection.stdin.write('hello');
  await Promise.race([once(connection.stdout, 'data'), closed]);
  try {
    const fields = new Set<string>();
    for (const { name, args, isAdmin } of COMMANDS) {
      const output = await site.xylem([...name.split(' '), ...args, '--json', ...(isAdmin ? site.adminFlags : [])]);
      for (const path of listFieldPaths(JSON.parse(output), '')) fields.add(`${name}: ${path}`);
    }
    return [...fields].sort();
  } finally {
    connection.stdin.end();
    await closed;
  }
}

function listFieldPaths(value: unknown, path: string): readonly string[] {
  if (value === null) return [path];
  if (Array.isArray(value))
    return [path, ...value.flatMap((item) => listFieldPaths(item, `${path}[]`))].filter(Boolean);
  if (typeof value !== 'object') return [path, `${path} ${typeof value}`];
  return Object.entries(value).flatMap(([key, item]) => listFieldPaths(item, `${path}.${key}`));
}
