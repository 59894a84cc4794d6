/**
 * What a reader does around the examples in a manual: fill in placeholders, answer prompts, and provide what the text
 * assumes. A command without an entry here runs as it is written and must exit with 0.
 */
import type { ManualPage } from './pages.ts';

export interface Example {
  readonly command: string;
  /** Shell commands that run first. */
  readonly before: string;
  readonly status: number;
  readonly output: RegExp;
  /** The command runs in the foreground until it is stopped, so it succeeds by printing `output`. */
  readonly keepsRunning: boolean;
  readonly startsDeployment: boolean;
}

/** Matches the page's path and the command, separated by a colon and a space. */
type Selector = RegExp;

/** Commands that cannot run on the machine, and what they need. */
const NEEDS: readonly (readonly [Selector, string])[] = [
  [/docker|wiki\.berlin/, 'Docker'],
  [/helm |kubectl |kubeconfig|grafana-monitoring|berlin-keys/, 'Kubernetes'],
  [/--oidc|users scim/, 'an identity provider'],
  [/--device|passkeys approve/, 'a browser'],
  [/move\.md/, 'several hosts; move.extended.test.ts runs that page'],
  [/--drill|xylem-drill/, 'a second terminal; drill.long.test.ts runs that section'],
  [/replace\.md/, 'new hardware; replace.extended.test.ts runs that page'],
  [/site-proxy\.md: .*xylem join/, 'a second machine; site-proxy.long.test.ts runs that page'],
  [/high-availability\.md/, 'six machines'],
  [/databases\.md|delegate\.md/, 'a database server'],
  [/aws s3|audit verify audit|restore --config/, 'a bucket or an etcd cluster'],
  [/web-apps\.md|connectivity\.md|https:\/\/xylem\.example\.com/, 'a certificate from a public CA'],
  [/upgrade(?:-agents)?\.md|install xylem-linux|restart xylem-server/, 'a later release'],
  [/xylem-leaf-agent/, 'the units and accounts of a package'],
  [/self-hosting\.md|README\.md: xylem apps|production\.md: .*--acme|--passthrough/, 'public DNS and an ACME CA'],
  [/xylem backup --recipient/, 'age on a second machine; backup.long.test.ts runs that option'],
  [/names\.md/, 'a resolver of its own'],
  [/earlier-releases\.md/, 'a release below the support window'],
];

const PLACEHOLDERS: readonly (readonly [RegExp, string])[] = [
  [/ --port 443 --acme \S+/, ''],
  [/(?<=--root root\.example:)443/, '7200'],
  [/(?<=site pin berlin ).*\.\.\.$/, "$(xylem site status | grep -o 'namespaces=.*')"],
  [/sha256:\.\.\./g, '$(pin)'],
  [/--root [\w.]+\.example\.com\S*/, '--root root.example:7200'],
  [/xylem\.example\.com:443/, 'root.example:7200'],
  [/^echo (?:xylem-join\.)?\.\.\./, "printed 'xylem-join[^ ]+'"],
  [/^xylem login \.\.\./, "$(printed 'xylem login .*')"],
  [/\| ssh a1 /, '| '],
  [/--at (?:".*"|\S+)/, '--at $(date --utc +%FT%TZ)'],
  [/3f9c2a71d0|(?<=--request )ID/, '$request'],
  [/3f9c2a71b0de|81d04c6e95aa|5d0c$/, '$device'],
  [/3f9c2a7be01d4c55/, '$old_root'],
  [/(?<=--session )ID/, '$session'],
  [/20260301T091914-ss7tj5vc|RECORDING|(?<=play )ID/, '$recording'],
  [/xylem-r1-\w+\.backup\.age/, '/srv/backups/*.age'],
  [/\S*registry\.audit\.[\d*]+ /, ''],
  [/\S*registry\.audit/, '$audit_log'],
];

const ADAPTATIONS: readonly (readonly [Selector, Partial<Omit<Example, 'command'>> & { readonly add?: string }])[] = [
  // Prompts are answered with files.
  [/: xylem login(?! .*--api-key-file)/, { add: '--password-file /run/password' }],
  [/: xylem notifications add/, { before: 'echo http://127.0.0.1:1/topic > /run/url', add: '< /run/url' }],
  [/: xylem (?:backup|restore) /, { before: 'mkdir -p /srv/backups', add: '--passphrase-file /run/password' }],
  [/: xylem login (?:\.\.\.|.*--user root)/, { before: 'cp /var/lib/xylem/server/first-password /run/password' }],

  [/customer-sites\.md: ssh-keygen/, { before: 'mkdir -p ~/.ssh', add: "-N ''" }],
  [
    /xylem site lock/,
    { before: 'echo "alice $(cat ~/.ssh/xylem.pub)" > allowed_signers; xylem ssh web.berlin true', add: '--yes' },
  ],
  [/site pin --signers/, { before: 'xylem site status | grep xylem-site > sites' }],

  // Servers and agents.
  [/openid\.md: xylem apps openid add/, { before: 'xylem apps add notes.apps.example web.berlin:80' }],
  [
    /: xylem server --(?!yes)|getting-started\.md: sudo xylem server .*--acme/,
    { startsDeployment: true, keepsRunning: true, output: /more machines/ },
  ],
  [/\| (?:sudo )?xylem join --node/, { keepsRunning: true, output: /the agent is ready/ }],
  [/: xylem join/, { before: 'remove_agent; token --name web > /run/token', add: '--yes < /run/token' }],
  [/subnets\.md: xylem ls/, { before: 'retry is_offered 10.1.0.0/16; accept_key', output: /10-1-0-1\.berlin/ }],
  [/: xylem restore /, { before: 'cp $audit_log /run/audit; audit_log=/run/audit; remove_server' }],
  // A restore without an audit log ends every login.
  [/: xylem server --yes/, { add: '&& retry log_in --user alice && retry is_offered web.berlin' }],
  // A user who has logged in would hold up a rotation for twelve hours.
  [/: xylem ca (?:rotate|distrust)/, { startsDeployment: true, before: 'let_everyone_renew' }],
  // expired-ca.extended.test.ts runs this command on a root CA that has expired.
  [/ca rotate --replace-expired/, { status: 1, output: /the root CA has not expired/ }],
  [/(?:sites|machines) rm berlin(?!.*--yes)|: sudo xylem uninstall/, { add: '--yes' }],
  [/rm berlin(?: --agent |\/)a1/, { before: 'start_server' }],
  [/(?:devices|machines) (?:approve|deny)/, { before: 'add_pending_device' }],

  // Users and their requests.
  [/production\.md.*: xylem diff/, { before: 'cd /opt/xylem/deploy/production', status: 1, output: /\+ User bob/ }],
  [
    /users invite erin/,
    {
      before: 'add_user erin; xylem policy role erin auditor; xylem users rm erin --yes',
      status: 1,
      output: /inherit: auditors/,
    },
  ],
  [/reset-mfa carol|access report --user bob/, { before: 'add_user carol; add_user bob' }],
  [/id_ed25519|alice\.pub/, { before: 'make_keys' }],
  [/access (?:show|approve|deny)|audit --request/, { before: 'add_request' }],
  [/access (?:revoke|extend)/, { before: 'add_request; xylem access approve $request' }],
  [/access extend/, { add: '--no-wait --identity-dir /run/bob' }],
  [/xylem recordings|audit --session ID/, { before: 'add_recording' }],
  [/policy check alice db\.berlin:3306/, { status: 77, output: /rule no-databases denies/ }],
  [/: xylem api POST/, { before: 'write_api_inputs' }],

  // Connections.
  [/http:\/\/web\.berlin\/$|\{port\}\/'$/, { output: /Hello from berlin/ }],
  [/ssh web\.berlin hostname/, { output: /^web$/m }],
  [/: xylem proxy &/, { add: 'retry nc -z 127.0.0.1 7280' }],
  [/: xylem forward [\w.:]+$/, { keepsRunning: true, output: /127.0.0.1:[0-9]+/ }],
  [/: xylem top|Health\/Watch/, { keepsRunning: true, output: /berlin|SERVING|connections/ }],
  [/ListNodes/, { output: /"berlin"/ }],
  [/\$service\/Dial/, { output: /"data": "SFRUUC8x/ }],
  [/report\.pdf/, { before: 'mkdir photos; touch report.pdf photos/one.jpg' }],
  [/xylem-staging/, { before: 'log_in --user alice --profile staging; xylem ssh-config --install' }],
  [/: ansible /, { output: /web\.berlin \| CHANGED/ }],
];

/** Returns what the command needs, or undefined if it can run. */
export function findMissingCounterpart({ path }: ManualPage, command: string): string | undefined {
  return NEEDS.find(([selector]) => selector.test(`${path}: ${command}`))?.[1];
}

export function adapt({ path }: ManualPage, written: string): Example {
  const matching = ADAPTATIONS.filter(([selector]) => selector.test(`${path}: ${written}`)).map(([, each]) => each);
  const filled = PLACEHOLDERS.reduce((text, [placeholder, value]) => text.replace(placeholder, () => value), written);
  return {
    status: 0,
    output: /(?:)/,
    keepsRunning: false,
    startsDeployment: false,
    ...Object.fromEntries(matching.flatMap(Object.entries)),
    command: [filled, ...matching.flatMap(({ add }) => add ?? [])].join(' '),
    before: matching.flatMap(({ before }) => before ?? []).join('\n'),
  };
}
