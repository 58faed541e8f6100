import { Kelpie, Outbox } from "@kelpiehq/client";
import { Global, Module } from "@nestjs/common";
import { DiscoveryModule } from "@nestjs/core";
import { setUp } from "../setup.js";
import { WorkerFactory } from "./worker-factory.js";

/** Lets each provider inject Kelpie and Outbox. */
@Global()
@Module({
  imports: [DiscoveryModule],
  providers: [
    { provide: Kelpie, useFactory: () => setUp(() => new Kelpie()) },
    { provide: Outbox, useValue: new Outbox("postgres") },
    WorkerFactory,
  ],
  exports: [Kelpie, Outbox, WorkerFactory],
})
export class KelpieModule {}
