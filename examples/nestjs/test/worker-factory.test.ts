import assert from "node:assert/strict";
import { test } from "node:test";
import { defineJob, Kelpie } from "@kelpiehq/client";
import { TestKelpie } from "@kelpiehq/client/testing";
import type { Job } from "@kelpiehq/client/worker";
import { Inject, Injectable, type Provider, Scope } from "@nestjs/common";
import { REQUEST } from "@nestjs/core";
import { Test } from "@nestjs/testing";
import { Handles } from "../src/kelpie/handles.js";
import { KelpieModule } from "../src/kelpie/kelpie.module.js";
import { WorkerFactory } from "../src/kelpie/worker-factory.js";
import { SetupError } from "../src/setup.js";

const greet = defineJob<string, string>("greet", { keepResult: true });

@Injectable()
class Greeter {
  private readonly greeting = "Hello";

  @Handles(greet)
  run(name: string): string {
    return `${this.greeting} ${name}`;
  }
}

@Injectable()
class Heir extends Greeter {}

@Injectable()
class NeedsRequest extends Greeter {
  constructor(@Inject(REQUEST) readonly request: unknown) {
    super();
  }
}

@Injectable()
class Picky {
  @Handles(greet, { retryOn: [RangeError] })
  run(_: string, job: Job): string {
    throw job.attempt === 1 ? new RangeError("again") : new Error(`final in attempt ${job.attempt}`);
  }
}

export class WrongTypes {
  // @ts-expect-error: the data is a string
  @Handles(greet)
  data(name: number): string {
    return String(name);
  }

  // @ts-expect-error: so is the result
  @Handles(greet)
  result(name: string): number {
    return name.length;
  }
}

async function greetWith(providers: Provider[]): Promise<string> {
  const kelpie = new TestKelpie();
  const module = Test.createTestingModule({ imports: [KelpieModule], providers });
  const app = await module.overrideProvider(Kelpie).useValue(kelpie).compile();
  const worker = app.get(WorkerFactory).create([greet]);
  const job = await kelpie.enqueue(greet, "Ada");
  await kelpie.drain(worker);
  return job.result();
}

const accepted: Record<string, Provider[]> = {
  "a class": [Greeter],
  "a class that inherits its handler": [Heir],
  "a factory": [{ provide: "greeter", useFactory: () => new Greeter() }],
  "a class with an alias": [Greeter, { provide: "greeter", useExisting: Greeter }],
};
for (const [name, providers] of Object.entries(accepted)) {
  test(`the worker runs ${name}`, async () => assert.equal(await greetWith(providers), "Hello Ada"));
}

test("the worker obeys retryOn", () => assert.rejects(greetWith([Picky]), /final in attempt 2/));

const refused: Record<string, [Provider[], RegExp]> = {
  "a request-scoped class": [[{ provide: Greeter, useClass: Greeter, scope: Scope.REQUEST }], /^Greeter.run: .*scoped/],
  "a transient class": [[{ provide: Greeter, useClass: Greeter, scope: Scope.TRANSIENT }], /^Greeter.run: .*transient/],
  "a class that needs the request": [[NeedsRequest], /^NeedsRequest.run: .*request-scoped/],
  "a request-scoped factory": [
    [{ provide: Greeter, useFactory: () => new Greeter(), scope: Scope.REQUEST }],
    /^no handler for greet: .*default scope/,
  ],
  "a job without a handler": [[], /^no handler for greet/],
  "a job with two handlers": [[Greeter, Heir], /^job greet: has two handlers, Greeter.run and Heir.run/],
};
for (const [name, [providers, message]] of Object.entries(refused)) {
  test(`the worker refuses ${name}`, async () => {
    await assert.rejects(greetWith(providers), (error) => error instanceof SetupError && message.test(error.message));
  });
}
