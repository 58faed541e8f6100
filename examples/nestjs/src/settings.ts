import { Injectable } from "@nestjs/common";
import { SetupError } from "./setup.js";

/** The settings from the environment. The client of Kelpie reads KELPIE_API and KELPIE_TOKEN itself. */
@Injectable()
export class Settings {
  readonly databaseUrl = postgresUrl("DATABASE_URL");
  readonly port = wholeNumber("PORT", 3000, 0, 65_535);
  readonly concurrency = wholeNumber("CONCURRENCY", 10, 1, 1000);
}

function postgresUrl(name: string): string {
  const url = process.env[name] ?? "";
  if (/^postgres(ql)?:\/\//.test(url) && URL.canParse(url)) return url;
  throw new SetupError(`${name}: must be a URL such as postgres://user:password@host/shop`);
}

function wholeNumber(name: string, fallback: number, least: number, most: number): number {
  const text = process.env[name] || String(fallback);
  if (/^\d+$/.test(text) && Number(text) >= least && Number(text) <= most) return Number(text);
  throw new SetupError(`${name} ${text}: must be a whole number from ${least} to ${most}`);
}
