import { chromium } from 'playwright-core';
import type { Browser, LaunchOptions } from 'playwright-core';
import { formatTrustFlag } from './trusted-certificate.ts';

/** Path of Debian's Chromium. */
export const CHROMIUM = '/usr/bin/chromium';

/**
 * Keeps the main frame when a page reloads. By default, Chromium replaces it, and version 156 can crash when it then
 * turns off Playwright's focus emulation in a tab that is in the background. This flag overrides the one that Playwright
 * passes, so it repeats Playwright's two features.
 */
const KEEP_MAIN_FRAME =
  '--enable-features=RenderDocument:level/subframe,CDPScreenshotNewSurface,SkipListAccountsWithoutGaiaCookies';

/** Launches a headless browser that trusts `writeTrustedCertificate`. As root, Chromium can start only without its sandbox. */
export async function openBrowser(
  args: readonly string[] = [],
  executablePath: string = CHROMIUM,
  options: LaunchOptions = {},
): Promise<Browser> {
  const chromiumSandbox = process.getuid?.() !== 0;
  const flags = [await formatTrustFlag(), KEEP_MAIN_FRAME, ...args];
  return chromium.launch({ executablePath, chromiumSandbox, args: flags, ...options });
}
