import { useSignal } from '@preact/signals';
import { describeCheckedLogins } from '@xylem/audit/access-report';
import { normalizeUserName, parseTarget } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { call } from '../../calls.ts';
import { sites } from '../../live.ts';
import { assertNoGroup } from '../../people/group-names.ts';
import { Field } from '../../ui/field.tsx';
import { Explanation, Problem } from '../../ui/problem.tsx';
import { useQuery } from '../../ui/query.tsx';
import { State } from '../../ui/state.tsx';
import type { LoadedPolicy } from './state.ts';

const SSH_PORT = 22;

/** Evaluates the active policy for one connection and explains the decision. The verdict follows the policy. */
export function AccessCheck({ policy: { active, context } }: { readonly policy: LoadedPolicy }) {
  const form = useSignal({ user: '', target: '', isAsked: false });
  const { user, target, isAsked } = form.value;
  const verdict = useQuery([form.value, active.version], async () =>
    isAsked ? check(user.trim(), target.trim(), context.users) : undefined,
  );
  const nodes =
    sites.value?.flatMap((site) =>
      site.nodes.flatMap(({ name, networkPorts }) => (networkPorts ? [] : `${name}.${site.name}`)),
    ) ?? [];
  return (
    <form
      class="card fields access-check"
      onSubmit={(event) => {
        event.preventDefault();
        form.value = { user, target, isAsked: true };
      }}
    >
      <h2>Test the active policy</h2>
      <Field
        label="User"
        value={user}
        onType={(typed) => (form.value = { user: typed, target, isAsked: false })}
        suggestions={context.users.map(({ name }) => name)}
        required
      />
      <Field
        label="Node or app"
        value={target}
        onType={(typed) => (form.value = { user, target: typed, isAsked: false })}
        suggestions={nodes}
        placeholder="e.g. web.berlin:22"
        required
      />
      <footer>
        <button type="submit">Check access</button>
      </footer>
      <div role="status">
        <Problem of={verdict.error.value} />
        {verdict.error.value === undefined && verdict.value.value && <Verdict verdict={verdict.value.value} />}
      </div>
    </form>
  );
}

async function check(name: string, target: string, users: readonly admin.User[]): Promise<admin.CheckPolicyResponse> {
  assertNoGroup(name, users);
  const [, login, address = ''] = /^(?:(.+)@)?(.*)$/.exec(target) ?? [];
  const parsed = parseTarget(/^https?:\/\/([^/:]+)/i.exec(address)?.[1] ?? address, 'optional');
  if (!parsed.ok) throw new Error(parsed.problem);
  const { node, leaf, port } = parsed.target;
  const request = { node, leaf, port: port || SSH_PORT, isDefaultPort: port === 0, groups: [], login };
  return call(AdminService.checkPolicy, { ...request, user: normalizeUserName(name) ?? name });
}

function Verdict({ verdict }: { readonly verdict: admin.CheckPolicyResponse }) {
  const { allowed, reason, logins, unknownTarget } = verdict;
  return (
    <>
      <State mood={allowed ? 'good' : 'bad'}>{allowed ? 'Allowed' : 'Denied'}</State>
      {unknownTarget !== undefined && <p class="bad">{`${allowed ? 'However' : 'Also'}, ${unknownTarget}.`}</p>}
      <p class="dim">
        <Explanation of={reason} />
      </p>
      {logins.length > 0 && <p class="dim">SSH logins: {describeCheckedLogins(verdict)}</p>}
    </>
  );
}
