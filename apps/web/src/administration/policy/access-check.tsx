import { useSignal } from '@preact/signals';
import { describeCheckedLogins } from '@xylem/audit/access-report';
import { errorMessage, normalizeUserName, parseTarget } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { useEffect } from 'preact/hooks';
import { call } from '../../calls.ts';
import { sites } from '../../live.ts';
import { assertNoGroup } from '../../people/group-names.ts';
import { Field } from '../../ui/field.tsx';
import { reword } from '../../ui/reword.ts';
import { State } from '../../ui/state.tsx';
import { fetchUsers } from '../lists.ts';
import { users } from '../users.tsx';

const SSH_PORT = 22;

/** Evaluates the active policy for one connection and explains the decision. */
export function AccessCheck() {
  const user = useSignal('');
  const target = useSignal('');
  const verdict = useSignal<admin.CheckPolicyResponse | string | undefined>(undefined);
  useEffect(() => void users.refresh(), []);
  const nodes =
    sites.value?.flatMap((site) =>
      site.nodes.flatMap(({ name, networkPorts }) => (networkPorts ? [] : `${name}.${site.name}`)),
    ) ?? [];
  const check = async (): Promise<void> => {
    assertNoGroup(user.value.trim(), await fetchUsers());
    const [, login, address = ''] = /^(?:(.+)@)?(.*)$/.exec(target.value.trim()) ?? [];
    const parsed = parseTarget(/^https?:\/\/([^/:]+)/i.exec(address)?.[1] ?? address, 'optional');
    if (!parsed.ok) {
      verdict.value = parsed.problem;
      return;
    }
    const { node, leaf, port } = parsed.target;
    const name = normalizeUserName(user.value) ?? user.value;
    const request = {
      user: name,
      node,
      leaf,
      port: port === 0 ? SSH_PORT : port,
      isDefaultPort: port === 0,
      groups: [],
      login,
    };
    verdict.value = await call(AdminService.checkPolicy, request).catch(errorMessage);
  };
  return (
    <form
      class="card fields access-check"
      onSubmit={(event) => {
        event.preventDefault();
        check().catch((error: unknown) => (verdict.value = errorMessage(error)));
      }}
    >
      <h2>Test the active policy</h2>
      <Field
        label="User"
        value={user.value}
        onType={(typed) => (user.value = typed)}
        suggestions={users.value.value?.map(({ name }) => name) ?? []}
        required
      />
      <Field
        label="Node or app"
        value={target.value}
        onType={(typed) => (target.value = typed)}
        suggestions={nodes}
        placeholder="e.g. web.berlin:22"
        required
      />
      <footer>
        <button type="submit">Check access</button>
      </footer>
      <div role="status">
        <Verdict verdict={verdict.value} />
      </div>
    </form>
  );
}

function Verdict({ verdict }: { readonly verdict: admin.CheckPolicyResponse | string | undefined }) {
  if (verdict === undefined) return null;
  if (typeof verdict === 'string') return <p class="bad">{reword(verdict)}</p>;
  const { allowed, reason, logins, unknownTarget } = verdict;
  return (
    <>
      <State mood={allowed ? 'good' : 'bad'}>{allowed ? 'Allowed' : 'Denied'}</State>
      {unknownTarget !== undefined && <p class="bad">{`${allowed ? 'However' : 'Also'}, ${unknownTarget}.`}</p>}
      <p class="dim">{reword(reason)}</p>
      {logins.length > 0 && <p class="dim">SSH logins: {describeCheckedLogins(verdict)}</p>}
    </>
  );
}
