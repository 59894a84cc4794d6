/** The check of the second factor, which concerns all upstreams of an app together. */
import { encodeDialledApp, listUpstreams, removeRouteAliases } from '@xylem/policy';
import type { FoundApp } from '@xylem/policy';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { checkSecondFactor } from '@xylem/proxy/auth/mfa-check';
import type { UserPrincipal } from '@xylem/proxy/auth/principal';
import { findSecondFactorDenial } from '@xylem/proxy/routing/grants';
import type { DialRouter } from '../../routing/router.ts';

interface RouteAccessDeps {
  readonly dials: Pick<DialRouter, 'dial'>;
  readonly authorizer: Pick<DialAuthorizer, 'mfaRequirement' | 'hasMfaRule'>;
}

/**
 * Returns a denial message if any upstream of the app needs a more recent second factor. A route that asked for one after
 * the sign-in would send the browser back to a sign-in that asks for none.
 */
export async function checkSecondFactors(
  { dials, authorizer }: RouteAccessDeps,
  { app, key }: FoundApp,
  principal: UserPrincipal,
): Promise<string | undefined> {
  const denials = await Promise.all(
    listUpstreams(app).map(async (target) => {
      const known = await checkSecondFactor(authorizer, principal, target, key);
      if (known !== undefined || !authorizer.hasMfaRule({ ...target, user: principal.user, app: key })) return known;
      const name = encodeDialledApp(key, app, target);
      return findSecondFactorDenial(dials, { target, app: name, principal, path: 'web-app', isRecorded: false });
    }),
  );
  const denial = denials.find((each) => each !== undefined);
  return denial && removeRouteAliases(denial);
}
