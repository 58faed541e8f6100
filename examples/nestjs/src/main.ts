// The web server. It runs no jobs.
import { Logger } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { AppModule } from "./app.module.js";
import { Settings } from "./settings.js";
import { exit } from "./setup.js";

async function main(): Promise<void> {
  const app = await NestFactory.create(AppModule, { abortOnError: false });
  await app.enableShutdownHooks().listen(app.get(Settings).port, "127.0.0.1");
  Logger.log(`listening on ${await app.getUrl()}`);
}

main().catch(exit);
