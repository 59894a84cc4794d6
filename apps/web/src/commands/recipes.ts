/**
 * Commands for changes that only the CLI can make. Allowing these changes in the web UI would let a compromised root
 * proxy gain lasting access.
 */
import { parseGroupList } from '@xylem/base';
import { splitLabelList } from '@xylem/policy/labels';
import type { CommandRecipe } from './command-button.tsx';
import { formatCommand } from './shell.ts';

const AS_ADMINISTRATOR = 'Run this where you are logged in with xylem as an administrator.';
const KEPT_FROM_BROWSER = 'The secret is printed in that terminal, so that no root proxy sees it.';

export const ADD_FLEET_TOKEN: CommandRecipe = {
  title: 'Create a fleet token',
  explanation: `${AS_ADMINISTRATOR} ${KEPT_FROM_BROWSER}`,
  fields: [
    { name: 'uses', label: 'Number of devices', initial: '100', isRequired: true },
    { name: 'ttl', label: 'Valid for', initial: '24h' },
    { name: 'site', label: 'Site names', placeholder: 'e.g. device-{hostname}' },
    { name: 'labels', label: 'Labels', placeholder: 'e.g. env=prod, role=web' },
    { name: 'approval', label: 'Each device waits for approval', isCheckbox: true, initial: 'on' },
    { name: 'ephemeral', label: 'Remove a device after 10 minutes offline', isCheckbox: true },
  ],
  format: (valueOf) =>
    formatCommand('tokens add', [], {
      uses: valueOf('uses'),
      ttl: valueOf('ttl'),
      site: valueOf('site'),
      label: splitLabelList(valueOf('labels')),
      'require-approval': valueOf('approval') !== '',
      ephemeral: valueOf('ephemeral') !== '',
    }),
};

export const UPGRADE_MACHINES: CommandRecipe = {
  title: 'Upgrade machines',
  explanation:
    'Run this on the server or a registry host, which signs each upgrade. It upgrades in waves, and stops if a machine fails.',
  fields: [
    { name: 'to', label: 'Version', placeholder: 'The newest release on that host' },
    { name: 'labels', label: 'Only sites with these labels', placeholder: 'e.g. ring=canary' },
    { name: 'dry', label: 'Only show the plan', isCheckbox: true },
  ],
  format: (valueOf) =>
    formatCommand('machines upgrade', [], {
      all: splitLabelList(valueOf('labels')).length === 0,
      label: splitLabelList(valueOf('labels')),
      to: valueOf('to'),
      'dry-run': valueOf('dry') !== '',
    }),
};

export const ADD_SERVICE_ACCOUNT: CommandRecipe = {
  title: 'Add a service account',
  explanation: AS_ADMINISTRATOR,
  fields: [
    { name: 'name', label: 'Name', placeholder: 'e.g. ci', isRequired: true },
    { name: 'groups', label: 'Groups', placeholder: 'e.g. deploy' },
  ],
  format: (valueOf) =>
    formatCommand('service-accounts add', [valueOf('name')], { group: parseGroupList(valueOf('groups')) }),
};

export const ADD_API_KEY: CommandRecipe = {
  title: 'Create an API key',
  explanation: `${AS_ADMINISTRATOR} ${KEPT_FROM_BROWSER}`,
  fields: [
    { name: 'account', label: 'Service account', placeholder: 'e.g. ci', isRequired: true },
    { name: 'ttl', label: 'Valid for', initial: '90d' },
  ],
  format: (valueOf) => formatCommand('api-keys add', [valueOf('account')], { ttl: valueOf('ttl') }),
};

export const ADD_WORKLOAD_RULE: CommandRecipe = {
  title: 'Add a workload rule',
  explanation: AS_ADMINISTRATOR,
  fields: [
    { name: 'name', label: 'Name', placeholder: 'e.g. deploy', isRequired: true },
    { name: 'issuer', label: 'Issuer', initial: 'https://token.actions.githubusercontent.com', isRequired: true },
    {
      name: 'claims',
      label: 'Required claims',
      placeholder: 'e.g. repository=acme/shop ref=refs/heads/main',
      isRequired: true,
    },
    { name: 'account', label: 'Logs in as service account', placeholder: 'e.g. ci' },
    { name: 'site', label: 'Or joins as site' },
  ],
  format: (valueOf) => {
    if ((valueOf('account') === '') === (valueOf('site') === ''))
      throw new Error('Enter either a service account or a site.');
    return formatCommand('workload-rules add', [valueOf('name')], {
      issuer: valueOf('issuer'),
      claim: valueOf('claims').split(/,?\s+/),
      'service-account': valueOf('account'),
      site: valueOf('site'),
    });
  },
};

export const PUBLISH_PORT: CommandRecipe = {
  title: 'Publish a port',
  explanation:
    'Run this where you are logged in with xylem. Without a key, anyone who reaches the public address can then connect.',
  fields: [
    { name: 'to', label: 'Node and port', placeholder: 'e.g. web.berlin:80', isRequired: true },
    { name: 'at', label: 'Public port or host name', placeholder: 'Any free port' },
    { name: 'key', label: 'Name of a new key (host names only)', placeholder: 'No key' },
    { name: 'for', label: 'Lifetime of the key', placeholder: 'e.g. 90d' },
  ],
  format: (valueOf) =>
    formatCommand('publish add', [[valueOf('at'), valueOf('to')].filter(Boolean).join(':')], {
      key: valueOf('key'),
      for: valueOf('for'),
    }),
};

function actOn(title: string, effect: string, command: string, operand: string): CommandRecipe {
  return { title, explanation: `${effect} ${AS_ADMINISTRATOR}`, format: () => formatCommand(command, [operand]) };
}

export function removeServiceAccount(name: string): CommandRecipe {
  const effect = 'Its API keys and workload rules are removed too, and its logins end.';
  return actOn(`Remove service account ${name}`, effect, 'service-accounts rm', name);
}

export function rotateApiKey(id: string): CommandRecipe {
  const effect = 'The command prints a new key. The old one works for another 24 hours at most.';
  return actOn(`Rotate API key ${id}`, effect, 'api-keys rotate', id);
}

export function revokeApiKey(id: string): CommandRecipe {
  return actOn(`Revoke API key ${id}`, "Its service account's logins and published ports end too.", 'api-keys rm', id);
}

export function removeWorkloadRule(name: string): CommandRecipe {
  const effect = "Its service account's logins and published ports end too. Its agents stop within an hour.";
  return actOn(`Remove workload rule ${name}`, effect, 'workload-rules rm', name);
}

export function unpublishPort(at: string, key = ''): CommandRecipe {
  return {
    title: key === '' ? `Stop publishing ${at}` : `Revoke the key ${key} of ${at}`,
    explanation: 'Its open connections are closed. Run this where you are logged in with xylem.',
    format: () => formatCommand('publish rm', [at], { key }),
  };
}
