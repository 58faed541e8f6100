// The code of three files in thread/, each with its imports. scripts/build.mjs writes this module.

/** main.ts */
export declare const threadSource: string;
/** handler.ts */
export declare const handlerSource: string;
/** reaper.ts */
export declare const reaperSource: string;
