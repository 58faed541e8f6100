import "reflect-metadata";
import type { JobDefinition } from "@kelpiehq/client";
import type { HandleOptions, Handler } from "@kelpiehq/client/worker";

export type AnyJob = JobDefinition<never, unknown, unknown>;

const key = Symbol("kelpie:handles");

/** Makes a method of a provider the handler of a job. tsc checks its data and its result against the definition. */
export function Handles<Input, Result, Data>(definition: JobDefinition<Input, Result, Data>, options?: HandleOptions) {
  return <Method extends Handler<Data, Result>>(
    prototype: object,
    name: string,
    _: TypedPropertyDescriptor<Method>,
  ): void => {
    Reflect.defineMetadata(key, [...handlersOf(prototype), [name, definition, options]], prototype);
  };
}

/** Returns the methods that have @Handles, also inherited ones. */
export function handlersOf(provider: unknown): [method: string, definition: AnyJob, options?: HandleOptions][] {
  return (provider instanceof Object && Reflect.getMetadata(key, provider)) || [];
}
