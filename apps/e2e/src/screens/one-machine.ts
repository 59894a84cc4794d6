import { openBrowser } from '@xylem/e2e-kit/browser';
import { signInAs, startSmallFleet } from '@xylem/e2e-kit/small-fleet';
import { Pictures } from './pictures.ts';

/** Captures what the owner of one machine sees, and the first page of a new colleague. */
export async function captureOneMachine(directory: string): Promise<void> {
  const { deployment, root } = await startSmallFleet();
  const browser = await openBrowser();
  try {
    await deployment.joinAgent('home', 'home', root);
    await deployment.startAgent('home', 'home', root);
    await deployment.administer('users', 'add', 'bob', '--no-password');
    const { out } = await deployment.xylem(['users', 'reset', 'bob', ...deployment.adminFlags]);
    const page = await browser.newPage();
    await signInAs(page, `http://${root}`, 'tester');
    for (const [name, path, text] of [
      ['one-sites', '/', 'at 1 site'],
      ['one-machines', '/administration/members', 'Last contact'],
      ['one-mesh', '/mesh', 'Active'],
      ['invitation', /\/invite#\S+/.exec(out)?.[0] ?? '', 'Welcome to Xylem, bob'],
    ] as const) {
      await page.goto(`http://${root}${path}`);
      await page.getByText(text).first().waitFor();
      await new Pictures(page, directory).take(name);
    }
  } finally {
    await browser.close();
    await deployment.close();
  }
}
