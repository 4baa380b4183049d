"""Downloads a small model, and writes it for llama.cpp: `python small_model.py model.gguf`."""

import json
import struct
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import gguf
import numpy as np
from huggingface_hub import hf_hub_download

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"


def download(name: str) -> bytes:
    return Path(hf_hub_download(MODEL, name)).read_bytes()


def add_shape(out: gguf.GGUFWriter, config: dict[str, Any]) -> None:
    out.add_context_length(config["max_position_embeddings"])
    out.add_embedding_length(config["hidden_size"])
    out.add_block_count(config["num_hidden_layers"])
    out.add_feed_forward_length(config["intermediate_size"])
    out.add_head_count(config["num_attention_heads"])
    out.add_head_count_kv(config["num_key_value_heads"])
    out.add_layer_norm_rms_eps(config["rms_norm_eps"])
    out.add_rope_freq_base(float(config["rope_theta"]))


def add_tokenizer(out: gguf.GGUFWriter, config: dict[str, Any]) -> None:
    tokenizer = json.loads(download("tokenizer.json"))
    vocabulary, merges = tokenizer["model"]["vocab"], tokenizer["model"]["merges"]
    types = [gguf.TokenType.NORMAL] * len(vocabulary)
    for token in tokenizer["added_tokens"]:
        types[token["id"]] = gguf.TokenType.CONTROL
    out.add_tokenizer_model("gpt2")
    out.add_tokenizer_pre("smollm")
    out.add_token_list(sorted(vocabulary, key=vocabulary.get))
    out.add_token_types(types)
    out.add_token_merges([it if isinstance(it, str) else " ".join(it) for it in merges])
    out.add_bos_token_id(config["bos_token_id"])
    out.add_eos_token_id(config["eos_token_id"])
    out.add_add_bos_token(False)
    out.add_chat_template(json.loads(download("tokenizer_config.json"))["chat_template"])


def tensors() -> Iterator[tuple[str, np.ndarray]]:
    raw = download("model.safetensors")
    start = 8 + struct.unpack("<Q", raw[:8])[0]
    for name, tensor in json.loads(raw[8:start]).items():
        if name != "__metadata__":
            first, last = tensor["data_offsets"]
            # numpy has no bfloat16, which is the upper half of a float32.
            halves = np.frombuffer(raw[start + first : start + last], "<u2")
            yield name, (halves.astype("<u4") << 16).view("<f4").reshape(tensor["shape"])


def add_tensors(out: gguf.GGUFWriter, config: dict[str, Any]) -> None:
    names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
    rotated = {"q_proj": config["num_attention_heads"], "k_proj": config["num_key_value_heads"]}
    for name, values in tensors():
        # llama.cpp rotates neighbouring values, whereas the original rotates the halves of a head.
        if heads := rotated.get(name.split(".")[-2]):
            halves = values.reshape(heads, 2, -1, values.shape[1])
            values = halves.swapaxes(1, 2).reshape(values.shape)
        stored = values.astype("<f2") if values.ndim == 2 else values
        out.add_tensor(names.get_name(name, try_suffixes=(".weight",)), stored)


def main(path: str) -> None:
    config = json.loads(download("config.json"))
    unfinished = Path(f"{path}.unfinished")
    out = gguf.GGUFWriter(unfinished, "llama")
    add_shape(out, config)
    add_tokenizer(out, config)
    add_tensors(out, config)
    out.write_header_to_file()
    out.write_kv_data_to_file()
    out.write_tensors_to_file()
    out.close()
    unfinished.replace(path)


if __name__ == "__main__":
    main(sys.argv[1])
