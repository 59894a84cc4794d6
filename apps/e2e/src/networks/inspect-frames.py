"""A mitmproxy addon that writes the decrypted and unmasked payload of every WebSocket message to files."""
import os


def websocket_message(flow):
    message = flow.websocket.messages[-1]
    direction = "up" if message.from_client else "down"
    with open(os.path.join(os.environ["CAPTURE_DIRECTORY"], f"{flow.id}.{direction}"), "ab") as capture:
        capture.write(message.content)
    # mitmproxy would otherwise keep every message in memory.
    del flow.websocket.messages[:-1]
