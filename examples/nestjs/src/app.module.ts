import { Module } from "@nestjs/common";
import { Database } from "./database.js";
import { KelpieModule } from "./kelpie/kelpie.module.js";
import { Mailer } from "./mail/mailer.js";
import { Newsletter } from "./mail/newsletter.js";
import { SalesReport } from "./mail/sales-report.js";
import { Bank } from "./orders/bank.js";
import { Fulfilment } from "./orders/fulfilment.js";
import { OrdersController } from "./orders/orders.controller.js";
import { OrdersService } from "./orders/orders.service.js";
import { Settings } from "./settings.js";

@Module({
  imports: [KelpieModule],
  controllers: [OrdersController],
  providers: [Settings, Database, Bank, Mailer, OrdersService, Fulfilment, Newsletter, SalesReport],
})
export class AppModule {}
