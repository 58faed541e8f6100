// "npm run schedules" sets these schedules, and removes those that are deleted here.
import { defineSchedule } from "@kelpiehq/client";
import { reportSales } from "./jobs.js";

export const dailySales = defineSchedule("daily-sales", reportSales, { cron: "0 6 * * *", zone: "UTC" });
