// The worker. It handles SIGTERM itself: with enableShutdownHooks, Nest would close providers that jobs still use.
import { NestFactory } from "@nestjs/core";
import { AppModule } from "./app.module.js";
import * as jobs from "./jobs.js";
import { WorkerFactory } from "./kelpie/worker-factory.js";
import { Settings } from "./settings.js";
import { exit } from "./setup.js";

async function main(): Promise<void> {
  const app = await NestFactory.createApplicationContext(AppModule, { abortOnError: false });
  const { concurrency } = app.get(Settings);
  await app.get(WorkerFactory).create(Object.values(jobs), { concurrency }).run(); // until the last job has ended
  await app.close();
}

main().catch(exit);
