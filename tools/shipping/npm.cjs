#!/usr/bin/env node
/** Entry point of the npm package. It parses on any Node.js version so that it can report one that is too old. */
const manifest = /** @type {{ engines: { node: string } }} */ (require(`${__dirname}/package.json`));
const has = process.versions.node.split('.').map(Number);
const wants = manifest.engines.node.replace('>=', '').split('.').map(Number);
const [major = 0, minor = 0, patch = 0] = wants.map((number, index) => (has[index] || 0) - number);
if ((major || minor || patch) < 0) {
  const needed = 'xylem: Node ' + wants.join('.') + ' or newer is required (found ' + has.join('.') + ')';
  console.error(needed + '; upgrade Node or use the standalone xylem executable');
  // npm may install on any Node.js. The agent may be the only way to reach this machine, so it tries to run anyway, with
  // the commands that manage it. npm-upgrade.extended.test.ts runs it on the Node.js of the latest release.
  if (!/^(?:leaf-agent|supervise-service|create-account|join|site)$/.test(process.argv[2] || '')) process.exit(1);
}
require(`${__dirname}/program/start.cjs`);
