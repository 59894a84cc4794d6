import { testRestores } from '../../testing/replay-cases.ts';

const sets = (...uris) => `change: {redirectUris: [${uris.join()}]}`;

testRestores(`
saved openid-clients/wiki {secretHash: s1, redirectUris: [/a, /b]}

# changes to a client that the backup has are not reported, and neither are sign-ins
70s openid-client.removed wiki
80s openid-client.put wiki {isNew: true, fingerprint: s0, ${sets('/c')}}
90s openid-client.put wiki {fingerprint: s1}
95s openid-client.put wiki {${sets('/b', '/a')}}
110s openid.authorized wiki {actor: user/bob}

# a removed client stays removed
110s openid-client.put wiki {${sets('/c')}}
120s openid-client.removed wiki
> - openid-clients/wiki
> withdrawn: OpenID client of wiki: removed

# a replaced secret does not return, even if its event precedes the backup
99s openid-client.put wiki {fingerprint: s2}
> - openid-clients/wiki
> withdrawn: OpenID client of wiki: removed, because its secret was replaced
> lost: the OpenID client of wiki got a new secret; ... => xylem apps openid add wiki --redirect /a --redirect /b

# a client that was removed and added again is reported with its latest addresses
110s openid-client.removed wiki
120s openid-client.put wiki {isNew: true, fingerprint: s2, ${sets('/c')}}
> - openid-clients/wiki
> withdrawn: OpenID client of wiki: removed, because its secret was replaced
> lost: the OpenID client of wiki got a new secret; ... => xylem apps openid add wiki --redirect /c

# a client that files created again has lost its secret, unless the backup has that client
saved openid-clients/git {secretHash: '', redirectUris: [/a]}
80s openid-client.removed git
90s openid-client.put git {isNew: true, ${sets('/a')}}
110s openid-client.removed wiki
120s openid-client.put wiki {isNew: true, ${sets('/a')}}
> - openid-clients/wiki
> withdrawn: OpenID client of wiki: removed, because its secret was replaced
> lost: ... => xylem apps openid add wiki --redirect /a

# a secret that was given up does not return
110s openid-client.put wiki {fingerprint: none}
> - openid-clients/wiki
> withdrawn: OpenID client of wiki: removed, because its secret was replaced
> lost: the OpenID client of wiki gave up its secret => xylem apps openid add wiki --redirect /a --redirect /b --no-secret

# a client that was given a secret does not work without one again
saved openid-clients/git {secretHash: none, redirectUris: [/a]}
110s openid-client.put git {fingerprint: s2}
> - openid-clients/git
> withdrawn: OpenID client of git: removed, because its secret was replaced
> lost: the OpenID client of git got a new secret; ... => xylem apps openid add git --redirect /a

# a client without any of its addresses is removed
110s openid-client.put wiki {${sets('/c')}}
> - openid-clients/wiki
> withdrawn: OpenID client of wiki: removed, because all its redirect addresses were replaced
> lost: the OpenID client of wiki got new redirect addresses; ... => xylem apps openid add wiki --redirect /c

# a removed redirect address does not return
110s openid-client.put wiki {${sets('/b')}}
> ~ openid-clients/wiki redirectUris=[/b]
> withdrawn: OpenID client of wiki: removed the redirect address /a

# an added redirect address is reported, and not taken from the log
110s openid-client.put wiki {${sets('/a', '/b', '/c')}}
> lost: the OpenID client of wiki got a new redirect address => xylem apps openid set wiki --redirect /a --redirect /b --redirect /c

# an added client is reported, unless it was removed again
110s openid-client.put git {isNew: true, fingerprint: s2, ${sets('/c')}}
120s openid-client.put git {fingerprint: s3}
110s openid-client.put gone {isNew: true, fingerprint: s4, ${sets('/c')}}
120s openid-client.removed gone
> lost: the OpenID client of git was added; ... => xylem apps openid add git --redirect /c

# codes and tokens in the backup of an older registry are deleted, and signing keys are kept
saved /xylem/openid/v1/tokens/refresh/t1
saved /xylem/openid/v1/keys/k1
> - /xylem/openid/v1/tokens/refresh/t1
`);

// The store went back to its state at 100s, and this was detected at 500s.
testRestores(`
saved rollback {sinceMs: 100s, detectedAtMs: 500s, lost: {registry: r1, atMs: 200s, key: k, revision: '9'}}
saved openid-clients/wiki {secretHash: s1, redirectUris: [/a, /b]}

# a secret that was issued on the rolled-back store is kept, and does not mask the removal of an address
110s openid-client.put wiki {fingerprint: s0, ${sets('/b')}}
510s openid-client.put wiki {fingerprint: s1}
> ~ openid-clients/wiki redirectUris=[/b]
> withdrawn: OpenID client of wiki: removed the redirect address /a
> undecided: access that was granted after the rollback is kept...

# new addresses on the rolled-back store do not mask the replacement of the secret
110s openid-client.put wiki {fingerprint: s2}
510s openid-client.put wiki {${sets('/a', '/b')}}
> - openid-clients/wiki
> withdrawn: OpenID client of wiki: removed, because its secret was replaced
> lost: the OpenID client of wiki got a new secret...
> undecided: access that was granted after the rollback is kept...

# clients that an intruder added or changed are removed, and no command repeats the intruder's addresses
saved openid-clients/git {secretHash: s2, redirectUris: [/b]}
110s user.removed user/eve
510s openid-client.put wiki {actor: user/eve, ${sets('/a', '/b')}}
510s openid-client.put git {actor: user/eve, isNew: true, fingerprint: s2, ${sets('/b')}}
> - openid-clients/git
> - openid-clients/wiki
> + revocations/user/eve ...
> + user-states/eve ...
> withdrawn: OpenID client of git: removed, because it may have been obtained with a withdrawn credential
> withdrawn: OpenID client of wiki: removed, because it may have been obtained with a withdrawn credential
> withdrawn: user/eve: ...
> lost: the OpenID client of wiki can no longer be trusted; ... => xylem apps openid add wiki --redirect URL

# an intruder's sign-in is reported, because the app keeps a session of its own
110s user.removed user/eve
510s openid.authorized wiki {actor: user/eve}
510s openid.authorized wiki {actor: user/bob}
> + revocations/user/eve ...
> + user-states/eve ...
> withdrawn: user/eve: ...
> undecided: user/eve may have used a withdrawn credential for these changes, which are not fully undone: openid.authorized of wiki => ...
`);
