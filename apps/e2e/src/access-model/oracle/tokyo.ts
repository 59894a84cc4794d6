/** The removal and return of tokyo's only machine, according to "Reuse a name" in docs/operate/replace.md. */
import { when } from './effect.ts';
import type { Effects } from './effect.ts';
import { removeRequests } from './requests.ts';
import type { State } from './state.ts';
import { HOSTS, hostOf } from './world.ts';
import type { Target } from './world.ts';

const isInTokyo = (target: Target): boolean => HOSTS[hostOf(target)].site === 'tokyo';

function endSite(state: State): void {
  state.tokyoRemoval = 'reversible';
  state.hasSiteProxy &&= false;
  removeRequests(state, ({ targets = [] }) => targets.some(isInTokyo));
}

function startAfresh(state: State): void {
  state.tokyoRemoval = undefined;
  for (const [place, { target }] of state.published) if (isInTokyo(target)) state.published.delete(place);
}

export const TOKYO_EFFECTS = {
  addSiteProxy: {
    succeeds: ({ isTokyoRevoked, caPhase }) => when(!isTokyoRevoked && caPhase === 'steady'),
    apply: (state) => void (state.hasSiteProxy = true),
  },
  renewTokyo: { succeeds: (state) => !state.isTokyoRevoked, apply: () => undefined },
  addTokyoToken: {
    succeeds: ({ isTokyoRevoked, tokyoToken }) => when(!isTokyoRevoked && tokyoToken === undefined),
    apply: (state, { isBrief }) => void (state.tokyoToken = isBrief ? 'brief' : 'current'),
  },
  endTokyoToken: {
    succeeds: ({ tokyoToken }) => when(tokyoToken !== undefined),
    apply(state) {
      state.tokyoToken = undefined;
      if (state.tokyoRemoval === 'postponed') endSite(state);
    },
  },
  revokeTokyo: {
    succeeds: ({ isTokyoRevoked, tokyoRemoval }, { command }) =>
      when(!isTokyoRevoked || (command === 'sites rm' && tokyoRemoval !== undefined)),
    apply(state, { command }) {
      state.isTokyoRevoked = true;
      if (command === 'identities revoke') return;
      if (command === 'machines rm' && state.tokyoToken !== undefined) state.tokyoRemoval = 'postponed';
      else endSite(state);
      if (command === 'machines rm') return;
      startAfresh(state);
      state.labels.tokyo = {};
      state.tokyoToken = undefined;
    },
    afterBackup: () => 'withdrawal',
  },
  readmitTokyo: {
    succeeds: (state) => when(state.isTokyoRevoked),
    apply(state, { isNewcomer }) {
      if (isNewcomer && state.tokyoRemoval === 'reversible') startAfresh(state);
      state.isTokyoRevoked = false;
      state.tokyoRemoval = undefined;
      state.labels.tokyo = { ...state.labels.tokyo, env: 'prod' };
    },
  },
} satisfies Partial<Effects>;
