// POST /ID places an order. DELETE /ID places one for later, and cancels it.
import { createServer } from "node:http";
import { Kelpie } from "@kelpiehq/client";

const kelpie = new Kelpie();

createServer(async (request, response) => {
  const id = request.url.slice(1);
  try {
    if (request.method === "POST") {
      await kelpie.enqueue("node.order", id);
    } else {
      const job = await kelpie.enqueue("node.order", id, { delay: "1h" });
      await job.cancel();
    }
    response.writeHead(204).end();
  } catch (error) {
    console.error(error);
    response.writeHead(500).end();
  }
}).listen(8002);
