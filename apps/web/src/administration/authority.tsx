import { formatApproximateDuration } from '@xylem/status/format';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { Copyable } from '../ui/copy.tsx';
import { State } from '../ui/state.tsx';
import { QueryResult, useQuery } from '../ui/query.tsx';
import { nameIdentity } from './identity-names.ts';

/** The meaning of each rotation phase, and the effect of the next step. */
const PHASES: Readonly<Record<string, readonly [meaning: string, next: string]>> = {
  steady: ['No CA rotation is in progress.', 'creates a new root CA and distributes it alongside the current one'],
  trusted: [
    'Both root CAs are trusted. The old CA still issues certificates.',
    'switches certificate issuance to the new root CA',
  ],
  signing: ['Both root CAs are trusted. The new CA issues certificates.', 'permanently removes the old root CA'],
};

export function AuthorityTab() {
  return (
    <QueryResult query={useQuery([], () => call(AdminService.getAuthority, {}))} what="the CA status">
      {(now) => <Phase authority={now} />}
    </QueryResult>
  );
}

function Phase({ authority: { domain, phase, roots, behind } }: { readonly authority: admin.GetAuthorityResponse }) {
  const [meaning, next] = PHASES[phase] ?? ['Unknown rotation phase.', 'is unknown'];
  return (
    <section class="authority">
      <p>
        <b>{domain}</b> {meaning}
      </p>
      <ul>
        {roots.map(({ fingerprint, state, notAfterMs }) => (
          <li key={fingerprint}>
            <code>{fingerprint.slice(0, 16)}</code> {state}, expires in{' '}
            {formatApproximateDuration(Number(notAfterMs) - Date.now())}
          </li>
        ))}
      </ul>
      {behind.length === 0 ? (
        <State mood="good">All certificates are up to date</State>
      ) : (
        <State mood="partly">{`${behind.length} certificates have not been renewed yet: ${behind.slice(0, 20).map(nameIdentity).join(', ')}`}</State>
      )}
      <p class="dim">
        The CA key can impersonate any machine or user, so rotation runs only on a registry's host. The next step {next}
        :
      </p>
      <Copyable label="the command" text="xylem ca rotate" />
      {phase !== 'steady' && <Copyable label="the rollback command" text="xylem ca rollback" />}
    </section>
  );
}
