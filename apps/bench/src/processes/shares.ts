/** Starts many shares at once when a line arrives on standard input. Arguments: root, port, shares per login, logins. */
import { once } from 'node:events';
import { ShareSession } from '@xylem/cli/commands/share/session';
import { DOMAIN } from '@xylem/harness';

const [root = '', port, sharesPerLogin, ...logins] = process.argv.slice(2);
const ignore = (): undefined => undefined;

const sessions = logins.flatMap((identityDir) =>
  Array.from(
    { length: Number(sharesPerLogin) },
    (_, index) =>
      new ShareSession({
        config: { root: [root], isRootGiven: true, domain: DOMAIN, timeoutMs: 60_000, identityDir },
        transport: { mode: 'direct', directory: identityDir, redirect: ignore },
        wanted: { port: Number(port), name: `s${index}`, domain: '', audience: [], isPublic: false },
        note: ignore,
        onRequests: ignore,
      }),
  ),
);
console.log('loaded');
await once(process.stdin, 'data');
await Promise.all(sessions.map((session) => session.start()));
console.log('all shares work');
