import type { MethodBinding } from '@xylem/grpc';
import { isName, isPort, normalizeGroupName, normalizeUserName } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { AuthorityError } from '../../state/request-error.ts';
import type { PolicyInForce } from '../../access/active-policy.ts';
import type { Policies, SetOutcome } from '../../access/policies.ts';
import { RESERVED_NAMES } from '../../access/users.ts';
import { StoreDownError } from '../../state/registry-store.ts';
import type { Guard } from '../authorizer.ts';
import { adminMethod } from './method.ts';

/** Returns the handlers for GetPolicy, SetPolicy, ListPolicies and CheckPolicy. */
export function policyMethods(guard: Guard, policies: Policies, inForce: PolicyInForce): readonly MethodBinding[] {
  return [
    adminMethod(guard, AdminService.getPolicy, async ({ version }) => {
      const policy = await policies.get(Number(version));
      return {
        version: BigInt(policy.version),
        yaml: policy.yaml,
        setBy: policy.setBy,
        setAtMs: BigInt(policy.setAtMs),
      };
    }),
    adminMethod(guard, AdminService.setPolicy, async ({ yaml, expectedVersion, checkOnly }, actor) => {
      const outcome = await policies.set(yaml, Number(expectedVersion), actor, checkOnly);
      if (outcome.kind === 'set') await inForce.until(({ version }) => version >= outcome.version);
      return outcomeToWire(outcome);
    }),
    adminMethod(guard, AdminService.listPolicies, async () => ({
      versions: (await policies.history()).map(({ version, setBy, setAtMs }) => ({
        version: BigInt(version),
        setBy,
        setAtMs: BigInt(setAtMs),
      })),
    })),
    adminMethod(guard, AdminService.checkPolicy, async (request) => Promise.resolve(checkPolicy(inForce, request))),
  ];
}

/** Evaluates a hypothetical dial against this replica's active policy. Throws an AuthorityError for invalid input. */
function checkPolicy(inForce: PolicyInForce, request: admin.CheckPolicyRequest): admin.CheckPolicyResponse {
  if (!inForce.known) throw new StoreDownError('the policy has not been read yet; try again');
  const { leaf, node, port } = request;
  const user = normalizeUserName(request.user);
  const groups = request.groups.map((group) => normalizeGroupName(group) ?? group);
  if (user === undefined || (RESERVED_NAMES.has(user) && user !== 'anonymous'))
    throw new AuthorityError('invalid', 'invalid user name');
  if (!isName(leaf) || !isName(node))
    throw new AuthorityError('invalid', 'a valid node name and site name are required');
  if (!isPort(port)) throw new AuthorityError('invalid', 'invalid port: must be a number from 1 to 65535');
  const version = BigInt(inForce.rules.version);
  if (user === 'anonymous') {
    return { allowed: false, rule: '', reason: 'every dial requires a login', version, logins: [] };
  }
  const record = inForce.user(user);
  if (record?.disabled === true)
    return { allowed: false, rule: '', reason: `user ${user} is disabled`, version, logins: [] };
  const question = { user, leaf, node, port };
  const { allowed, rule = '', reason } = inForce.decide(question, groups);
  const logins = [...inForce.loginsFor(question, groups)];
  const unknown = record === undefined ? `; user ${user} does not exist yet` : '';
  return { allowed, rule, reason: `${reason}${unknown}`, version, logins };
}

function outcomeToWire(outcome: SetOutcome): admin.SetPolicyResponse {
  switch (outcome.kind) {
    case 'set':
      return { version: BigInt(outcome.version), warnings: [...outcome.warnings], problems: [] };
    case 'valid':
      return { version: 0n, warnings: [...outcome.warnings], problems: [] };
    case 'invalid':
      return { version: 0n, warnings: [], problems: [...outcome.problems] };
  }
}
