import {
  BadRequestException,
  Body,
  Controller,
  Get,
  NotFoundException,
  Param,
  ParseUUIDPipe,
  Post,
} from "@nestjs/common";
import { z } from "zod";
import { OrdersService } from "./orders.service.js";

const orderForm = z.object({
  email: z.email().max(254),
  products: z
    .array(z.string().regex(/^[\w-]{1,100}$/))
    .min(1)
    .max(100),
});

@Controller("orders")
export class OrdersController {
  constructor(private readonly orders: OrdersService) {}

  @Post()
  async place(@Body() body: unknown): Promise<{ id: string }> {
    const form = orderForm.safeParse(body);
    if (!form.success) throw new BadRequestException(z.prettifyError(form.error));
    return { id: await this.orders.place(form.data.email, form.data.products) };
  }

  @Get(":id")
  async show(@Param("id", ParseUUIDPipe) id: string): Promise<{ state: string }> {
    const state = await this.orders.state(id);
    if (!state) throw new NotFoundException("no such order");
    return { state };
  }
}
