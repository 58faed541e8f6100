/** The trace of the job whose handler runs now. Workers set `current`: the main entry imports nothing of Node. */
export const handlerTrace = { current: (): string | undefined => undefined };

/** Returns the header for a trace context. Nodes ignore an invalid one, but fetch could refuse it. */
export function traceHeader(traceparent: string | undefined): Record<string, string> {
  return traceparent && /^[!-~]+$/.test(traceparent) ? { traceparent } : {};
}
