import type { access } from '@xylem/wire/access';
import { AdminService } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { navigate, path } from '../route.ts';
import { formatMachineName, linkToMachine } from '../sites/sites.ts';
import { onThisPage, useAction } from '../ui/action.ts';
import { askToConfirm } from '../ui/confirm.tsx';
import { Problem } from '../ui/problem.tsx';

/** Removes a machine from its site after confirmation, then returns to the list of sites. */
export function RemoveMachine({ machine: { leaf, agent } }: { readonly machine: access.Machine }) {
  const { error, run } = useAction();
  const check = () => call(AdminService.removeSite, { leaf, agent, checkOnly: true });
  const remove = async (): Promise<void> => {
    const { remainingAgents, rules, apps, published, retiresSshKeys, isReversible, siteProxies, unpublished } =
      await onThisPage(check());
    const references = [...rules.map((rule) => `rule ${rule}`), ...apps, ...(retiresSshKeys === true ? [] : published)];
    const isConfirmed = await askToConfirm({
      title: `Remove ${formatMachineName({ leaf, agent })}?`,
      verb: 'Remove',
      warning:
        remainingAgents === 0 ? `This is the only machine at site ${leaf}, so the whole site is removed.` : undefined,
      consequences: [
        'Its agent is disconnected and cannot reconnect. Open connections through it are closed.',
        ...(retiresSshKeys === true
          ? [
              `Access requests for the site are revoked. A new site with this name gets new SSH CA keys${isReversible === true ? ', unless this machine joins it first' : ''}.`,
            ]
          : []),
        ...siteProxies.map((name) => `The site proxy ${name} is revoked.`),
        ...(unpublished.length === 0 ? [] : [`These are no longer published or shared: ${unpublished.join(', ')}.`]),
        ...(isReversible === true && published.length > 0
          ? [
              `These work again if this machine rejoins, and are deleted if another joins first: ${published.join(', ')}.`,
            ]
          : []),
        ...(references.length === 0
          ? []
          : [`These references to the machine are not removed: ${references.join(', ')}.`]),
        `To undo this, someone must run xylem join --name ${agent} on that machine, with a token from:`,
      ],
      command: `xylem tokens add --site ${leaf} --name ${agent}`,
    });
    if (!isConfirmed) return;
    if ((await check()).remainingAgents < remainingAgents)
      throw new Error(`Someone else has just removed a machine of ${leaf}, so this one was kept. Try again.`);
    await call(AdminService.removeSite, { leaf, agent, checkOnly: false });
    if (path.value === linkToMachine({ leaf, agent })) navigate('/');
  };
  return (
    <div class="card remove-machine">
      <div>
        <p class="dim">Disconnects the agent and revokes its identity. Nothing is deleted on the machine.</p>
        <Problem of={error} />
      </div>
      <button type="button" aria-haspopup="dialog" onClick={() => run(remove)}>
        Remove machine
      </button>
    </div>
  );
}
