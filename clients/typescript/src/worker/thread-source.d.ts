/** The code of thread/main.ts with its imports. scripts/build.mjs writes this module. */
export declare const threadSource: string;
