import { testRestores } from '../../testing/replay-cases.ts';

const A1 = 'leaf/berlin/agent/a1';

testRestores(`
saved policy {yaml: {rules: [{allow: [everyone], labels: {env: [dev, lab]}}, {deny: [group:temp], labels: {env: [prod, lab]}}, {deny: [cid], labels: {hold: 'yes'}}]}}
saved users/bob {groups: [temp]}
saved users/cid
saved identities/${A1} {issuedAtMs: 99s}

# a removed label stays removed, and a join token cannot bring it back
saved labels/berlin {labels: [env=dev]}
110s labels.changed berlin {change: {labels: []}}
> + label-removals/berlin value=[["env",110000]]
> - labels/berlin
> withdrawn: berlin: removed the label env=dev

# a label that restricts is set, and one that grants or does nothing is left to the operator
saved labels/berlin {nodes: [{node: web, labels: [env=dev]}]}
110s labels.changed web.berlin {change: {labels: [env=prod]}}
110s labels.changed db.berlin {change: {labels: [env=dev, team=a]}}
> ~ labels/berlin nodes{web{labels=[env=prod]}}
> withdrawn: web.berlin: set the restricting label env=prod
> lost: db.berlin got the label env=dev => xylem machines label db.berlin env=dev
> lost: db.berlin got the label team=a => xylem machines label db.berlin team=a

# a label that restricts is not removed or replaced
saved labels/berlin {labels: [hold=yes], nodes: [{node: web, labels: [env=prod]}]}
110s labels.changed berlin {change: {labels: []}}
110s labels.changed web.berlin {change: {labels: [env=dev]}}
> + label-removals/berlin value=[["hold",110000]]
> lost: berlin lost the label hold => xylem machines label berlin --remove hold
> lost: web.berlin got the label env=dev => xylem machines label web.berlin env=dev

# a label that both grants and restricts only restricts, and the old value is removed
saved labels/berlin {labels: [env=dev], nodes: [{node: web, labels: [team=a, zone=1]}]}
110s labels.changed berlin {change: {labels: [env=lab]}}
110s labels.changed web.berlin {change: {labels: [team=b]}}
> + /xylem/authority/policy-texts/v1/... restore-1{name=restore-1 sites=[berlin] nodes=[*] deny=[group:temp]}}
> + label-removals/berlin value=[["env",1000000]]
> - labels/berlin
> ~ policy version=2 setBy=restore ...
> withdrawn: berlin: removed the label env=dev
> withdrawn: policy: added restricting rules, as version 2
> withdrawn: web.berlin: removed the label team=a
> withdrawn: web.berlin: removed the label zone=1
> lost: web.berlin got the label team=b => xylem machines label web.berlin team=b
> lost: berlin got the label env=lab, which both grants and restricts access... rule restore-1 => xylem machines label berlin env=lab

# a node keeps a label that moved to its site
saved labels/berlin {nodes: [{node: web, labels: [env=dev, team=a]}]}
110s labels.changed berlin {change: {labels: [env=dev]}}
> lost: berlin got the label env=dev => xylem machines label berlin env=dev

# a node loses a label for which its site got another value
saved labels/berlin {nodes: [{node: web, labels: [team=a]}]}
110s labels.changed berlin {change: {labels: [team=b]}}
> - labels/berlin
> withdrawn: web.berlin: removed the label team=a
> lost: berlin got the label team=b => xylem machines label berlin team=b

# a node that cannot override the restricting label of its site keeps its restrictions
saved labels/berlin {labels: [env=prod]}
110s labels.changed berlin {change: {labels: []}}
120s labels.changed web.berlin {change: {labels: [env=prod]}}
> + /xylem/authority/policy-texts/v1/... restore-1{name=restore-1 sites=[berlin] nodes=[*] deny=[group:temp]}}
> + label-removals/berlin value=[["env",110000]]
> ~ policy version=2 setBy=restore ...
> withdrawn: policy: added restricting rules, as version 2
> lost: berlin lost the label env => xylem machines label berlin --remove env
> lost: web.berlin got the label env=prod, but node web.berlin inherits env=prod... rule restore-1 => xylem machines label web.berlin env=prod

# a removed site loses the labels of its nodes too, in the log of any release
saved labels/berlin {labels: [env=dev], nodes: [{node: web, labels: [team=a]}]}
saved labels/paris {nodes: [{node: web, labels: [team=a]}]}
110s labels.changed berlin {isSiteRemoved: true, before: env=dev, change: {labels: []}}
110s labels.changed paris {reason: the site was removed, after: ''}
> - labels/berlin
> - labels/paris
> withdrawn: berlin: removed the label env=dev
> withdrawn: web.berlin: removed the label team=a
> withdrawn: web.paris: removed the label team=a

# changes that the backup has are not repeated
saved labels/berlin {nodes: [{node: web, labels: [team=a]}]}
80s labels.changed berlin {isSiteRemoved: true, change: {labels: []}}
85s identity.joined ${A1} {labels: hold=yes}
90s labels.changed berlin {before: env=dev, change: {labels: []}}

# a restricting label that a join or a renewal brought is set
90s identity.renewed ${A1} {change: {labels: [hold=yes]}}
95s identity.renewed ${A1}
> + labels/berlin labels=[hold=yes]
> withdrawn: berlin: set the restricting label hold=yes

# an earlier release logs the labels as text, and lists the difference if that text is cut
saved labels/berlin {labels: [env=dev, team=a, zone=1]}
110s labels.changed berlin {before: 'env=dev,gone=1', after: 'team=a,zone=1'}
120s labels.changed berlin {after: cut(), set: hold=yes, removed: zone}
> + label-removals/berlin value=[["env",110000],["gone",110000],["zone",120000]]
> ~ labels/berlin labels=[hold=yes, team=a]
> withdrawn: berlin: removed the label env=dev
> withdrawn: berlin: removed the label zone=1
> withdrawn: berlin: set the restricting label hold=yes

# if the log does not list the whole difference either, only the listed labels stay
saved labels/berlin {labels: [env=dev, team=a]}
110s labels.changed berlin {after: 'cut(env=dev,)', set: cut(), removed: ''}
120s labels.changed paris {after: cut(), set: '', removed: cut()}
130s labels.changed paris {after: cut(), set: ''}
140s labels.changed paris {after: cut(), removed: ''}
> + label-removals/berlin value=[["team",110000]]
> ~ labels/berlin labels=[env=dev]
> withdrawn: berlin: removed the label team=a
> undecided: ... labels.changed of berlin at 110s lists only some labels, so the others were removed... may gain access: user/bob, user/cid...
> undecided: ... labels.changed of paris at 120s lists only some labels, so the others were removed... may gain access: user/bob, user/cid...
> undecided: ... labels.changed of paris at 130s lists only some labels, so the others were removed... may gain access: user/bob, user/cid...
> undecided: ... labels.changed of paris at 140s lists only some labels, so the others were removed... may gain access: user/bob, user/cid...

# an invalid change is reported, with the users whom a label restricts
110s labels.changed berlin {change: {labels: [no value]}}
120s labels.changed A_B.berlin {change: {labels: []}}
130s labels.changed berlin
140s labels.changed A_B {change: {labels: []}}
> undecided: ... labels.changed of berlin at 110s has invalid labels... may gain access: user/bob, user/cid...
> undecided: ... labels.changed of A_B.berlin at 120s has invalid labels... may gain access: user/bob, user/cid...
> undecided: ... labels.changed of berlin at 130s has invalid labels... may gain access: user/bob, user/cid...
> undecided: ... labels.changed of A_B at 140s does not name a site...

# a join of an earlier release brings back a removed label only if it restricts, and replaces none
saved labels/berlin {labels: [zone=1]}
saved label-removals/berlin {value: '[["env",1],["hold",1],["team",1]]'}
110s identity.joined ${A1} {labels: 'cut(env=lab,hold=yes,team=a,zone=2,new=1,)'}
> + /xylem/authority/policy-texts/v1/... restore-1{name=restore-1 sites=[berlin] nodes=[*] deny=[group:temp]}}
> ~ identities/${A1} generation=2 key= issuedAtMs=100s notAfterMs=621s lineage{sinceMs=100s isComplete=false key= ...} isKeyUnverified=true
> ~ labels/berlin labels=[hold=yes, zone=1]
> ~ policy version=2 setBy=restore ...
> withdrawn: berlin: set the restricting label hold=yes
> withdrawn: policy: added restricting rules, as version 2
> lost: berlin got the label new=1 => xylem machines label berlin new=1
> lost: berlin got the label env=lab, which both grants and restricts access... rule restore-1 => xylem machines label berlin env=lab
> undecided: ... identity.joined of ${A1} at 110s lists only some labels... may gain access: user/bob, user/cid...

# a workload of an earlier release brings the labels of its rule, as last logged
saved workload-rules/saved {labels: [hold=yes]}
105s workload-rule.put logged {labels: env=prod}
110s identity.joined ${A1} {rule: saved}
120s identity.joined ${A1} {rule: logged}
130s identity.joined ${A1} {rule: unknown}
> ~ identities/${A1} generation=4 key= issuedAtMs=120s notAfterMs=661s lineage{sinceMs=120s isComplete=false key= ...} isKeyUnverified=true
> + labels/berlin labels=[env=prod, hold=yes]
> withdrawn: berlin: set the restricting label env=prod
> withdrawn: berlin: set the restricting label hold=yes
> lost: workload rule logged was added => xylem workload-rules add logged --replace ...

# a join that changed no label brings none
saved workload-rules/saved {labels: [hold=yes]}
110s identity.joined ${A1} {rule: saved, labels: hold=yes, change: {key: k1}}
> ~ identities/${A1} generation=2 issuedAtMs=100s notAfterMs=621s lineage{sinceMs=100s isComplete=true key=k1 ...}
`);
