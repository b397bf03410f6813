// Configures Allure 3: one HTML file, grouped by kind and chapter. RMQHA_HISTORY holds earlier results for the trend.
// Allure 3 ignores categories.json in the results folder, so it is loaded here.
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

const file = join(process.env.RMQHA_RESULTS ?? "reports/allure-results", "categories.json");
const categories = existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : [];

export default {
  name: "RabbitMQ high availability",
  historyPath: process.env.RMQHA_HISTORY,
  historyLimit: 50,
  categories: { rules: categories.map((rule) => ({ ...rule, expand: true })) },
  plugins: {
    awesome: {
      options: {
        singleFile: true,
        reportName: "RabbitMQ high availability",
        reportLanguage: "en",
        theme: "light",
        groupBy: ["epic", "feature"],
      },
    },
  },
};
