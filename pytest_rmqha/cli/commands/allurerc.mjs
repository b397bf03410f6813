// Configures Allure 3 to write one HTML file. RMQHA_HISTORY holds earlier results for the trend.
//
// The report type is "allure2", because the default type, "awesome", has two faults. Its page starts before the browser
// has read the data at the end of the file, and can then stay on its spinner. It also ignores ALLURE_NO_ANALYTICS.
export default {
  name: "RabbitMQ high availability", // marks the history as ours
  historyPath: process.env.RMQHA_HISTORY,
  historyLimit: 50,
  plugins: {
    allure2: {
      options: {
        singleFile: true,
        reportName: "RabbitMQ high availability",
        reportLanguage: "en",
      },
    },
  },
};
