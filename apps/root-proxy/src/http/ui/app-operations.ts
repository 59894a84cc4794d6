/** The operations with which the web UI names, lists and opens apps, and signs out of them. */
import { toSampleHost, listUpstreams } from '@xylem/policy';
import type { DialAuthorizer } from '@xylem/proxy/auth/authorizer';
import { HttpStatusError, SecondFactorRequiredError } from '@xylem/proxy/http/http-error';
import { readJsonBody, sendJsonResponse } from '@xylem/proxy/http/respond';
import { extractHost } from '@xylem/proxy/net/clients';
import { webOperation } from '@xylem/proxy/operations/operation';
import type { Operation, UserWebCall, WebCall } from '@xylem/proxy/operations/operation';
import * as z from 'zod';
import type { BrowserSessions } from '../../auth/browser-sessions.ts';
import { splitCookies } from '../../auth/cookies.ts';
import type { WebSignIn } from '../../auth/sign-in.ts';
import type { DeploymentOverview } from '../../rpc/overview.ts';
import type { WebAppProxy } from '../apps/apps.ts';
import { probeApp } from '../apps/probe.ts';

export interface AppServices {
  readonly apps: WebAppProxy;
  readonly authorizer: Pick<DialAuthorizer, 'served'>;
  readonly browsers: BrowserSessions;
  readonly overview: Pick<DeploymentOverview, 'appStates'>;
  readonly signIn: WebSignIn;
}

const wantedApp = z.strictObject({ host: z.string() });
const signOutRequest = z.strictObject({ receipt: z.string() });

export const APP_OPERATIONS: readonly Operation<AppServices>[] = [
  webOperation({ route: 'GET /api/app-name', caller: 'anyone', handle: nameApp }),
  webOperation({ route: 'GET /api/apps', caller: 'user', handle: listTiles }),
  webOperation({ route: 'POST /api/app', caller: 'user', handle: openApp }),
  webOperation({ route: 'POST /api/probe-app', caller: 'user', handle: probe }),
  webOperation({ route: 'POST /api/app-sign-out', caller: 'anyone', isRateLimited: true, handle: endLogin }),
];

/**
 * Tells the sign-in page what to say. An app without a title gets the same answer as a host name that is no app. The page
 * of a share link asks whether a member may be signed in, which a cross-site request cannot rule out.
 */
function nameApp({ request, response }: WebCall, { apps, authorizer }: AppServices): void {
  const host = URL.parse(request.url ?? '', 'http://localhost')?.searchParams.get('host') ?? '';
  const isStray = authorizer.served.apps.size > 0 && apps.classifyStrayHost(request.headers.host) !== undefined;
  const { origin = '', 'sec-fetch-site': site } = request.headers;
  const mayBeSignedIn = site !== 'same-site' || splitCookies(request.headers).own !== '';
  const cors = [authorizer.served.apps, authorizer.served.shares.byHost].some((hosts) =>
    hosts.has(URL.parse(origin)?.hostname ?? ''),
  )
    ? { 'Access-Control-Allow-Origin': origin, 'Access-Control-Allow-Credentials': 'true' }
    : undefined;
  const title = authorizer.served.findApp(host)?.app.title;
  sendJsonResponse(response, cors === undefined ? { title, isStray } : { mayBeSignedIn }, cors);
}

async function listTiles({ response, principal }: UserWebCall, { apps, overview }: AppServices): Promise<void> {
  const allowed = apps.listAllowed(principal.user);
  const [first = '', ...others] = new Set(allowed.flatMap(([, app]) => listUpstreams(app)).map(({ leaf }) => leaf));
  const isOnline = first === '' ? undefined : await overview.appStates(others.length === 0 ? first : '');
  const tiles = allowed.map(([host, app]) => ({
    host,
    title: app.title ?? deriveTitle(host),
    isOnline: listUpstreams(app).some((upstream) => isOnline?.(upstream) === false) ? false : isOnline?.(app),
  }));
  sendJsonResponse(response, { tiles });
}

/** Turns `home-assistant.example.com` into `Home assistant`, and `*.preview.example` into `Preview`. */
function deriveTitle(host: string): string {
  const label = host.replace('*.', '').replace(/\..*/, '').replaceAll('-', ' ');
  return label.charAt(0).toUpperCase() + label.slice(1);
}

/** The browser keeps the `receipt` for a sign-in that can outlast its login. */
async function openApp({ request, response, principal }: UserWebCall, services: AppServices): Promise<void> {
  const { apps, authorizer, browsers } = services;
  const host = wantedApp.safeParse(await readJsonBody(request)).data?.host ?? '';
  const isLasting = authorizer.served.apps.get(host)?.signInTtlMs !== undefined;
  sendJsonResponse(response, {
    pass: await apps.passFor(host, principal),
    embedded: apps.embeddedBy(host, principal.user),
    receipt: isLasting ? browsers.receiptFor(principal.token) : undefined,
  });
}

/** Succeeds only if the receipt's login can no longer be used. The browser retries after any failure. */
async function endLogin({ request, response, source }: WebCall, { browsers, signIn }: AppServices): Promise<void> {
  if (browsers.seal === undefined) throw new HttpStatusError(503, 'The server is starting. Try again soon.');
  const token = browsers.readReceipt(signOutRequest.safeParse(await readJsonBody(request)).data?.receipt ?? '');
  const status = token === undefined ? 401 : await signIn.end(token, extractHost(source));
  if (status !== 200 && status !== 401)
    throw new HttpStatusError(503, 'The sign-out could not be stored. Try again soon.');
  sendJsonResponse(response, {});
}

async function probe({ request, response, principal }: UserWebCall, { apps, authorizer }: AppServices): Promise<void> {
  const host = toSampleHost(wantedApp.safeParse(await readJsonBody(request)).data?.host ?? '');
  if (authorizer.served.findApp(host) === undefined) throw new HttpStatusError(404, 'There is no such app.');
  // The web UI prompts for a second factor and asks again. The probe itself reports any other refusal.
  await apps.passFor(host, principal).catch((error: unknown) => {
    if (error instanceof SecondFactorRequiredError) throw error;
  });
  sendJsonResponse(response, await probeApp(apps, host, principal));
}
