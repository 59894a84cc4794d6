import { chromium } from 'playwright-core';
import type { Browser, LaunchOptions } from 'playwright-core';
import { formatTrustFlag } from './trusted-certificate.ts';

/** Path of Debian's Chromium. */
export const CHROMIUM = '/usr/bin/chromium';

/** Launches a headless browser that trusts `writeTrustedCertificate`. As root, Chromium can start only without its sandbox. */
export async function openBrowser(
  args: readonly string[] = [],
  executablePath: string = CHROMIUM,
  options: LaunchOptions = {},
): Promise<Browser> {
  const chromiumSandbox = process.getuid?.() !== 0;
  return chromium.launch({ executablePath, chromiumSandbox, args: [await formatTrustFlag(), ...args], ...options });
}
