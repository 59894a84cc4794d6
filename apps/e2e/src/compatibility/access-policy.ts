/** The policy and users of `AccessFixture`. They use each form that 0.8 encodes before it stores it. */

/** The nodes of the site `berlin`, and their ports. */
export const NODES = { web: 80, vault: 80, db: 80, pay: 80, shell: 22, wiki: 80, photos: 80, books: 80 };
export const APPS = ['wiki', 'photos', 'books'].map((name) => `${name}.apps.test`);

/** Returns the groups of each user. Dana gets a second factor, and Erik is disabled. */
export function listUsers(round: number): Readonly<Record<string, readonly string[]>> {
  return {
    [`boss${round}`]: ['admins', 'Büro (Köln)', 'Gäste'],
    [`anna${round}`]: ['Büro (Köln)', '開発'],
    [`dana${round}`]: ['Büro (Köln)', 'R&D'],
    [`erik${round}`]: ['Büro (Köln)'],
  };
}

/** The second round gives the database to another group, and has a key that 0.8 lacks. */
export function formatPolicy(round: number): string {
  return `# Zugriff für alle 🔑
admins: [group:admins]
auditors: ['group:R&D']
apps:
  wiki.apps.test:
    upstream: wiki.berlin:80
    title: Übersicht
    webdav: true${round === 1 ? '' : '\n    plainIdentityHeaders: true'}
  photos.apps.test: { upstream: 'photos.berlin:80', exclusive: true, signInTtl: 7d }
  books.apps.test: { upstream: 'books.berlin:80', exclusive: true }
rules:
  - { name: office, allow: ['group:Büro (Köln)'], sites: [berlin], nodes: [web, vault, shell], logins: [jürgen], until: 2100-01-31 }
  - { name: owners, allow: [group:admins], sites: [berlin], nodes: [web, wiki], publish: ['*.apps.test'], delegate: false }
  - { name: no-vault, deny: ['group:開発'], sites: ['*'], nodes: [vault] }
  - { name: labelled, allow: ['group:${round === 1 ? '開発' : 'R&D'}'], labels: { env: prod, city: Munich } }
  - { name: verified, allow: ['group:Büro (Köln)'], sites: [berlin], nodes: [pay], mfa: 1h }
  - { name: recorded, record: ['group:開発'], sites: [berlin], nodes: [shell], channels: [terminal] }
  - { name: apps, allow: ['group:Büro (Köln)'], apps: [wiki.apps.test, photos.apps.test] }
  - { name: no-photos, deny: ['group:Gäste'], apps: [photos.apps.test] }
  - { name: books, allow: ['group:Büro (Köln)'], apps: [books.apps.test], mfa: 1h }
`;
}

/** Shows that each kind of rule decides something, so that two deployments that deny everything do not pass as equal. */
export function listExpectedDecisions(round: number): object {
  const [boss, anna, dana, erik] = [`boss${round}`, `anna${round}`, `dana${round}`, `erik${round}`];
  return {
    [`dial ${anna} web`]: 200,
    [`dial ${erik} web`]: 407,
    [`dial ${anna} vault`]: 403,
    [`dial ${dana} vault`]: 200,
    [`dial ${anna} db`]: round === 1 ? 200 : 403,
    [`dial ${dana} db`]: round === 1 ? 403 : 200,
    [`dial ${anna} pay`]: 403,
    [`dial ${dana} pay`]: 200,
    // A recorded port refuses a plain connection.
    [`dial ${anna} shell`]: 403,
    [`dial ${dana} shell`]: 200,
    [`dial ${anna} wiki`]: 403,
    [`open ${anna} photos.apps.test`]: 200,
    [`open ${boss} photos.apps.test`]: 403,
    [`open ${anna} books.apps.test`]: 403,
    [`open ${dana} books.apps.test`]: 200,
    [`key guest${round} wiki.apps.test/public`]: 200,
    [`key guest${round} wiki.apps.test/private`]: 403,
    [`key ci${round} hooks${round}.apps.test/public`]: 200,
    [`key none hooks${round}.apps.test/public`]: 401,
    [`check ${anna} shell`]: { allowed: true, rule: 'office', logins: ['jürgen'] },
    [`login ${dana}`]: 77,
    [`login ${dana} with a code`]: 0,
    'openid secret': 'invalid_grant',
    'openid wrong secret': 'invalid_client',
    policy: formatPolicy(round),
  };
}
