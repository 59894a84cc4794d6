import { readManualPages } from './pages.ts';
import { isAboutDailyUse, testPage } from './run-page.ts';

for (const page of readManualPages()) if (isAboutDailyUse(page)) testPage(page);
