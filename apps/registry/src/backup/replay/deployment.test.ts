import { testRestores } from '../../testing/replay-cases.ts';

const [OLD, NEW] = ['{fingerprint: sha(old), state', '{fingerprint: sha(new), state'];

testRestores(`
# changes to the deployment that the backup has are not reported
saved receivers/chat {createdAtMs: 90s}
80s receiver.removed chat
90s receiver.added chat
90s address.added a.example:443
90s app.pinned a.example
90s http2.set * {state: 'on'}
90s authority.rotated signing {generation: 1}

# a changed address is only remembered as retired, and its latest change is reported
110s address.added a.example:443
120s address.added b.example:443
130s address.removed b.example:443
> + addresses retired=[b.example:443, a.example:443]
> lost: the server address a.example:443 was added... => xylem addresses ls
> lost: the server address b.example:443 was removed... => xylem addresses ls

# a removed receiver gets no more notifications, and an added one is reported
saved receivers/chat
saved /xylem/authority/notifications/announced/chat
110s receiver.removed chat
120s receiver.added new
120s receiver.added gone
130s receiver.removed gone
140s app.pinned new {fingerprint: f1}
> - /xylem/authority/notifications/announced/chat
> - receivers/chat
> withdrawn: notification receiver chat: removed
> lost: notification receiver new was added => xylem notifications add new
> undecided: the certificate of app new was pinned after the backup...; add "pin: f1" to the app in the policy => xylem policy set FILE

# the latest pin of an app is kept, but does not replace the backup's
saved app-pins/old/web.berlin:443 {host: old, target: 'web.berlin:443', fingerprint: 'sha256:sha(a)', policyVersion: 1}
110s app.pinned new {target: 'web.berlin:443', fingerprint: 'sha256:sha(a)'}
120s app.pinned new {target: 'web.berlin:443', fingerprint: 'sha256:sha(b)'}
120s app.pinned old {target: 'web.berlin:443', fingerprint: 'sha256:sha(b)'}
> + app-pins/new/web.berlin:443 host=new target=web.berlin:443 fingerprint=sha256:sha(b) policyVersion=0
> undecided: the certificate of app old was pinned after the backup...

# the latest HTTP/2 setting of each host is reported
110s http2.set * {state: 'on'}
120s http2.set * {state: 'off'}
130s http2.set a.example {state: 'on'}
140s address.removed a.example
> + addresses retired=[a.example]
> lost: HTTP/2 to browsers was set to off for the deployment => xylem apps http2 off
> lost: HTTP/2 to browsers was set to on for a.example => xylem apps http2 on a.example
> lost: the server address a.example was removed... => xylem addresses ls

# a rotation that the backup lacks is reported
99s authority.rotated steady {generation: 2}
110s authority.rotated trusted
> undecided: the CA rotation went from steady at 99s, and the backup has the old CA... => xylem ca rotate
> undecided: the CA rotation went from trusted at 110s, and the backup has the old CA... => xylem ca rotate

# distrusting the old root completes a rotation that had only begun
saved trust {phase: trusted, generation: 2, roots: [${OLD}: active}, ${NEW}: next}]}
110s authority.rotated trusted {generation: 3}
120s authority.distrusted sha(old)
> + retired-roots/sha(old) successor=sha(new)
> ~ trust phase=steady generation=4 roots{-sha(old) sha(new){state=active}}
> withdrawn: root CA cba06b5736faf67e: declared compromised, which ended the rotation

# distrusting the old root completes a rotation whose new root signs
saved trust {phase: signing, generation: 3, roots: [${OLD}: previous}, ${NEW}: active}]}
110s authority.rotated sha(new) {generation: 4}
120s authority.distrusted sha(old)
> + retired-roots/sha(old) successor=sha(new) successorSince=3
> ~ trust phase=steady generation=4 roots{-sha(old)}
> withdrawn: root CA cba06b5736faf67e: declared compromised, which ended the rotation

# distrusting the new root rolls the rotation back
saved trust {phase: signing, generation: 3, roots: [${OLD}: previous}, ${NEW}: active}]}
120s authority.distrusted sha(new)
> + retired-roots/sha(new) successor=sha(old)
> ~ trust phase=steady generation=5 roots{sha(old){state=active} -sha(new)}
> withdrawn: root CA 11507a0e2f5e69d5: declared compromised, which ended the rotation

# a rotation continues if the distrusted root is a retired one, which loses its hand-over
saved trust {phase: trusted, generation: 2, roots: [${OLD}: active}, ${NEW}: next}]}
saved retired-roots/sha(retired) {signature: s}
saved retired-roots/marked
110s authority.distrusted sha(retired)
110s authority.distrusted marked
110s authority.distrusted unknown
> ~ retired-roots/sha(retired) -signature
> withdrawn: root CA 5b720147b6918dfc: declared compromised

# if every root was distrusted, the operator must replace them
saved trust {phase: trusted, generation: 2, roots: [${OLD}: active}, ${NEW}: next}]}
110s authority.distrusted sha(old)
120s authority.distrusted sha(new)
> + retired-roots/sha(new) successor=sha(old)
> + retired-roots/sha(old) successor=sha(old)
> undecided: the backup trusts the root CA cba06b5736faf67e, whose key was declared compromised at 110s... => xylem ca rotate
> undecided: the backup trusts the root CA 11507a0e2f5e69d5, whose key was declared compromised at 120s... => xylem ca distrust 11507a0e2f5e69d5

# if the only root was distrusted, the operator must rotate
110s authority.distrusted ca1
> + retired-roots/ca1
> undecided: the backup trusts the root CA ca1, whose key was declared compromised at 110s... => xylem ca rotate
`);
