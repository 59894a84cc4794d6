import { testRestores } from '../../testing/replay-cases.ts';

const A1 = 'leaf/berlin/agent/a1';
const fails = (event: string, fields = ''): string =>
  `200s ${event} {${fields}}\n201s ${event} {outcome: failed, ${fields}}`;

testRestores(`
saved policy {yaml: {rules: [{allow: [group:ops, group:dba], labels: {env: dev}}]}}
saved users/bob {groups: [ops, dba]}

# a group stays removed if the removal was reported as failed
${fails('user.put user/bob', 'user: {groups: [dba]}')}
> ~ users/bob groups=[dba]
> withdrawn: user/bob: removed the group ops

# a failed grant does not undo a withdrawal
110s user.put user/bob {user: {groups: [dba]}}
${fails('user.put user/bob', 'user: {groups: [ops, dba]}')}
> ~ users/bob groups=[dba]
> withdrawn: user/bob: removed the group ops

# a user whose addition failed is not mentioned
${fails('user.put user/new', 'user: {}')}

# a user stays removed
${fails('user.removed user/bob')}
> + revocations/user/bob ...
> - users/bob
> withdrawn: user/bob: removed

# a label stays removed
saved labels/berlin {nodes: [{node: web, labels: [env=dev]}]}
${fails('labels.changed web.berlin', 'change: {labels: []}')}
> - labels/berlin
> withdrawn: web.berlin: removed the label env=dev

# a machine stays revoked
saved identities/${A1}
${fails(`identity.revoked ${A1}`)}
> ~ identities/${A1} ...revoked...
> + revocations/${A1} ...
> withdrawn: ${A1}: revoked

# tokens, rules, clients and approvals stay withdrawn
saved fleet/tokens/t1
saved scim/tokens/idp
saved workload-rules/ci
saved openid-clients/a.example {secretHash: s1, redirectUris: [/a]}
saved access-requests/q1 {status: approved}
${fails('token.removed t1')}
${fails('scim-token.removed idp')}
${fails('workload-rule.removed ci')}
${fails('openid-client.removed a.example')}
${fails('access.revoked web.berlin', 'request: q1')}
> ~ access-requests/q1 status=revoked...
> - fleet/tokens/t1
> - openid-clients/a.example
> - scim/tokens/idp
> - workload-rules/ci
> withdrawn: OpenID client of a.example: removed
> withdrawn: SCIM token idp: removed
> withdrawn: access request q1 of bob: revoked
> withdrawn: fleet token t1: removed
> withdrawn: workload rule ci: removed
`);
