import { signInAsAuditor, startReviewedDeployment } from '@xylem/e2e-kit/reviewed-deployment';
import { openBrowser } from '@xylem/e2e-kit/browser';
import { Pictures } from './pictures.ts';

const PATHS = {
  'access-report': '/access-report?label=env%3Dprod',
  'access-report-period': '/access-report?label=env%3Dprod&since=7d',
  'machine-access': '/machines/berlin/a1',
};

/** Captures the screens that show who can reach what, as an auditor sees them. */
export async function captureAccessReport(directory: string): Promise<void> {
  const { deployment, origin, request } = await startReviewedDeployment();
  const browser = await openBrowser();
  try {
    const page = await browser.newPage();
    await signInAsAuditor(page, origin);
    for (const [name, path] of Object.entries(PATHS)) {
      await page.goto(origin + path);
      await page.getByText(request).first().waitFor();
      // The list of users is at the end of a machine's page.
      if (name === 'machine-access') await page.evaluate('onresize = () => scrollTo(0, document.body.scrollHeight)');
      await new Pictures(page, directory).take(name);
    }
  } finally {
    await browser.close();
    await deployment.close();
  }
}
